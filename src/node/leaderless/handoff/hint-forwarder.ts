/**
 * Forwards misdirected hints: those whose target has left the cluster or will no longer replicate the row.
 *
 * The holder looks up the row's replica set and readdresses the hint. If it is a replica itself, it merges
 * the row and writes reference hints for the others; otherwise it writes a hint with the row for each
 * replica. It deletes the old hint only when the row is durable in its new places, and otherwise retries
 * later.
 *
 * Hints go to the replica set that holds after the current change (docs/internals/hinted-handoff.md). A new
 * replica copies from each old one only once, so a row delivered later to an outgoing replica would be lost
 * with it. While that replica still serves reads, it receives the hint too, but only after the hint has been
 * forwarded. Misdirected reference hints are deleted, since rebalancing copies their rows.
 *
 * Forwarding is idempotent and can restart anywhere: existing hints are merged.
 */

import { assert } from '../../../base/assert.ts';
import { type ByteString, equalBytes } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import type { Log } from '../../../ports/log.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { StoredWaiter } from '../../../replica/replica.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { type Row, rowTime } from '../../../rows/row.ts';
import { hintKey, hintRowKey, hintsEndOf } from './hint-keys.ts';
import type { HintRegistry } from './hint-registry.ts';
import type { HintTarget } from './hint-target.ts';

/** Hint keys read per page. */
const pageRows = 256;
/** Maximum bytes of rows being forwarded at once. */
const bytesInFlightMax = 256 * 1024;
/** Bounds of the exponential backoff for hints that could not be forwarded, in milliseconds. */
const retryMinMs = 500;
const retryMaxMs = 30_000;

export interface HintForwarderOptions {
  readonly self: NodeId;
  readonly registry: HintRegistry;
  readonly storage: Storage;
  readonly log: Log;
  /** Returns the future replicas of a slot; empty if all of them are lost. */
  readonly owners: (slot: number) => readonly NodeId[];
  /** Merges a row into the local replica. */
  readonly merge: (rowKey: RowKey, row: Row, waiter: StoredWaiter) => void;
  /** Schedules a call of `pump`. */
  readonly wake: () => void;
}

/** A hinted row that is being forwarded to its new replicas. */
interface ForwardedHint {
  readonly id: NodeId;
  readonly rowKey: RowKey;
  readonly row: Row;
  /** The forwarding generation in which its replicas were chosen. */
  readonly generation: number;
}

export class HintForwarder {
  readonly #options: HintForwarderOptions;
  /** The target whose hints are being scanned, and the current page of keys. */
  #target: HintTarget | undefined;
  #cursor: ByteString = '';
  #isLastPage = false;
  #isReading = false;
  #page: RowKey[] = [];
  #next = 0;
  /** Incremented on each topology change, which invalidates pages read earlier. */
  #generation = 0;
  #rowsInFlight = 0;
  #bytesInFlight = 0;
  /** A hint could not be forwarded in this pass. */
  #needsRetry = false;
  #retryAt = 0;
  #retryMs = retryMinMs;

  constructor(options: HintForwarderOptions) {
    this.#options = options;
  }

  /** Rescans all hints after a topology change. */
  topologyChanged(): void {
    for (const target of this.#options.registry.targets()) if (target.rows > 0) target.markMisdirected();
    this.#generation++;
    this.#isReading = false;
    this.#target = undefined;
    this.#retryAt = 0;
    this.#retryMs = retryMinMs;
  }

  /**
   * Continues forwarding, with at most `rowsMax` rows in flight. The next target waits for the next tick: a
   * disk that rejects writes synchronously restores the deleted hints, which would otherwise loop forever.
   */
  pump(now: number, rowsMax: number): void {
    if (this.#isReading || now < this.#retryAt) return;
    this.#target ??= this.#begin();
    if (this.#target === undefined) return;
    while (this.#next < this.#page.length) {
      if (this.#rowsInFlight >= rowsMax || this.#bytesInFlight >= bytesInFlightMax) return;
      this.#forward(this.#target.id, this.#page[this.#next++]!);
    }
    if (!this.#isLastPage) this.#readNextPage(this.#target);
    else if (this.#rowsInFlight === 0) this.#endPass(now);
  }

  /** Starts a pass over the next target that may have misdirected hints. */
  #begin(): HintTarget | undefined {
    for (const target of this.#options.registry.targets()) {
      if (!target.isMisdirected) continue;
      // A hint that arrives from now on is either seen by this pass or sets the flag again.
      target.isMisdirected = false;
      this.#cursor = hintKey(target.id, '');
      this.#isLastPage = false;
      this.#page = this.#options.registry.pendingOf(target.id);
      this.#next = 0;
      this.#needsRetry = false;
      return target;
    }
    return undefined;
  }

  #readNextPage(target: HintTarget): void {
    const { storage, log, wake } = this.#options;
    const generation = this.#generation;
    this.#isReading = true;
    const query = { from: this.#cursor, to: hintsEndOf(target.id), limit: pageRows, headsOnly: true };
    storage.range(query, (error, entries) => {
      if (generation !== this.#generation) return;
      this.#isReading = false;
      if (error !== undefined) {
        log.write('warn', 'hints-not-read', { target: target.id, code: error.code });
        this.#needsRetry = true;
      }
      this.#page = entries.map(({ key }) => hintRowKey(key));
      this.#next = 0;
      this.#isLastPage = error !== undefined || entries.length < pageRows;
      const last = entries.at(-1);
      if (last !== undefined) this.#cursor = `${last.key}\0`;
      wake();
    });
  }

  #endPass(now: number): void {
    const target = this.#target!;
    this.#target = undefined;
    if (this.#needsRetry) {
      target.markMisdirected();
      this.#retryAt = now + this.#retryMs;
      this.#retryMs = Math.min(retryMaxMs, this.#retryMs * 2);
    } else {
      // Unless more misdirected hints arrived during the pass.
      target.isForwarded = !target.isMisdirected;
      this.#retryMs = retryMinMs;
    }
  }

  #forward(id: NodeId, rowKey: RowKey): void {
    const { registry, self, merge, owners } = this.#options;
    const slot = rowKeySlot(rowKey);
    const role = registry.targetRoleOf(id, slot);
    if (role === 'stays') return;
    const row = this.#rowToForward(id, rowKey);
    // Damaged hints are resolved by `src/node/leaderless/handoff/hint-repair.ts`, whatever their target.
    if (row === undefined) return;
    const to = owners(slot);
    if (row === null && role === 'goes') return;
    if (row === null) {
      if (!registry.delete(id, rowKey)) this.#needsRetry = true;
      return;
    }
    if (to.length === 0) {
      this.#needsRetry = true;
      return;
    }
    const isOwner = to.includes(self);
    const forwarded = { id, rowKey, row, generation: this.#generation };
    let pendingWrites = isOwner ? 1 : to.length;
    let isStored = true;
    const stored = (error: CodedError | undefined): void => {
      // A straggler is deleted or already on all replicas. It can occur when a disk that lost writes restores a
      // delivered hint.
      if (error !== undefined && error.code !== 'straggler') isStored = false;
      assert(pendingWrites > 0, 'each write completes once');
      if (--pendingWrites === 0) this.#ended(forwarded, isStored);
    };
    const waiter = { stored };
    this.#rowsInFlight++;
    this.#bytesInFlight += rowKey.length + row.length;
    if (isOwner) merge(rowKey, row, waiter);
    else for (const owner of to) registry.accept(owner, rowKey, row, waiter, true);
  }

  /** Like `HintRegistry.rowToForward`, but also returns undefined if the storage read fails. */
  #rowToForward(id: NodeId, rowKey: RowKey): Row | null | undefined {
    const row = caught(() => this.#options.registry.rowToForward(id, rowKey));
    if (!(row instanceof CodedError)) return row;
    this.#needsRetry = true;
    return undefined;
  }

  /** Called when all writes have completed. `isStored` is false if any was rejected. */
  #ended(forwarded: ForwardedHint, isStored: boolean): void {
    const { registry, self, owners, wake } = this.#options;
    const { id, rowKey, row } = forwarded;
    this.#rowsInFlight--;
    this.#bytesInFlight -= rowKey.length + row.length;
    wake();
    // The topology changed meanwhile. The next pass forwards the hint to the current replicas.
    if (forwarded.generation !== this.#generation) return;
    const now = isStored ? this.#rowToForward(id, rowKey) : undefined;
    const isSame = now !== undefined && now !== null && equalBytes(now, row);
    const slot = rowKeySlot(rowKey);
    if (!isSame || (registry.targetRoleOf(id, slot) === 'none' && !registry.delete(id, rowKey))) {
      this.#needsRetry = true;
      return;
    }
    const to = owners(slot);
    if (!to.includes(self)) return;
    // The row is now on the local replica, so reference hints suffice for the others.
    for (const owner of to) if (owner !== self) registry.refer(owner, rowKey, rowTime(row));
  }
}

/**
 * The hint registry: stores and counts the hints that this node holds for other members.
 *
 * A *hint with a row* (a full hint) holds a row that this node does not replicate. It may be the only copy of
 * an acknowledged write, so it is never discarded; when a target's quota is full, new ones are rejected. A
 * *reference hint* only records that a member missed a row that this node holds as a replica. Losing one
 * delays repair until anti-entropy runs, but loses no data.
 *
 * Hints live in the node's storage (`hint-keys.ts`), one per row and target. A later row is merged into the
 * existing hint, so repeated writes of a key produce one hint. The counts stay exact while the registry is
 * loading after a start, and after storage rejects a write batch.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Log } from '../../../ports/log.ts';
import { isPageFull, PAGE_BYTES, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { ReadWaiter, Replica, StoredWaiter } from '../../../replica/replica.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import type { Row, Timestamp } from '../../../rows/row.ts';
import {
  compareRowTimestamps,
  isRowIntact,
  rowTime,
  rowTimestamp,
  TIMESTAMP_NONE,
} from '../../../rows/row.ts';
import { isSiblingsRow, rowOldestTime } from '../../../rows/siblings.ts';
import { HINTS_END, HINTS_FIRST, hintKey, hintRowKey, hintSlot, hintTarget } from './hint-keys.ts';
import { HintTarget, type TargetRole, UNREADABLE_MAX, UnreadableHint } from './hint-target.ts';
import { isFullHint, REFERENCE_BYTES, referenceOf, referenceTime, unreadableError } from './hint-value.ts';
import { HintWatermark } from './hint-watermark.ts';

export interface HintRegistryOptions {
  readonly storage: Storage;
  /** The hints live in its storage, as metadata records. */
  readonly replica: Replica;
  readonly log: Log;
  /** Quota per target, in bytes of keys and values. The rest of a transaction may exceed it (`SlotAdmission`). */
  readonly bytesMax: number;
  /** How far the hint watermark stays behind the clock, in milliseconds. */
  readonly marginMs: number;
  /** Hints read per page while loading. Defaults to 1000. */
  readonly pageRows?: number;
}

export class HintRegistry {
  readonly #options: HintRegistryOptions;
  readonly #replica: Replica;
  readonly #targets: Map<NodeId, HintTarget> = new Map();
  readonly #watermark: HintWatermark;
  /** Hints below this key have been counted. `HINTS_END` when loading is complete. */
  #loadedTo: ByteString = HINTS_FIRST;
  /** Hints beyond `#loadedTo` that changed since startup. They are counted when loading reaches them. */
  readonly #changedWhileLoading: Set<ByteString> = new Set();
  #reading = false;
  /** Incremented by each recount, which invalidates pages read earlier. */
  #loadGeneration = 0;
  readonly #pageRows: number;
  /** Returns a target's role in a slot's replica set. The hint handler replaces this default. */
  targetRoleOf: (id: NodeId, slot: number) => TargetRole = () => 'stays';
  /** Hinted rows accepted, and those rejected because the target's quota was full. */
  accepted = 0;
  rejected = 0;
  /** Hinted rows found to fail their checksum since startup. */
  damaged = 0;

  constructor(options: HintRegistryOptions) {
    this.#options = options;
    this.#replica = options.replica;
    this.#pageRows = options.pageRows ?? 1000;
    options.replica.metadata.onLost = (lost) => this.#rollBack(lost);
    const { replica, marginMs } = options;
    this.#watermark = new HintWatermark(
      {
        writeMetadata: (key, value, waiter) => replica.writeMetadata(key, value, waiter),
        emptyTo: () => this.#emptyTo(),
        isSettled: () => this.isDurable,
      },
      marginMs,
    );
  }

  /** True while hints from earlier runs are still being counted. */
  get isLoading(): boolean {
    return this.#loadedTo !== HINTS_END;
  }

  /** True if the counts match what is durable in storage. */
  get isDurable(): boolean {
    return !this.isLoading && this.#replica.metadata.areDurable;
  }

  /** Returns the targets that have or had hints. */
  targets(): IterableIterator<HintTarget> {
    return this.#targets.values();
  }

  target(id: NodeId): HintTarget | undefined {
    return this.#targets.get(id);
  }

  /** Returns the number and size of all hints, and how many are known to be damaged. */
  totals(): { rows: number; bytes: number; unreadable: number } {
    let rows = 0;
    let bytes = 0;
    let unreadable = 0;
    for (const target of this.#targets.values()) {
      rows += target.rows;
      bytes += target.bytes;
      unreadable += target.unreadable.size;
    }
    return { rows, bytes, unreadable };
  }

  /** Loads the hint watermark. Call it first. @throws CodedError if the storage read fails. */
  open(): void {
    if (this.#watermark.open(this.#options.storage)) return;
    const meaning =
      'the record of the cutoff time before which hints are rejected is lost; no data is affected';
    this.#options.log.write('alarm', 'hint-cutoff-damaged', { meaning });
  }

  /** Counts the stored hints, page by page. Call it after startup, and again if it failed. */
  load(): void {
    if (this.#reading || !this.isLoading) return;
    const count = this.#loadGeneration;
    this.#reading = true;
    const query = { from: this.#loadedTo, to: HINTS_END, limit: this.#pageRows, bytesMax: PAGE_BYTES };
    this.#options.storage.range(query, (error, entries) => {
      if (count !== this.#loadGeneration) return;
      this.#reading = false;
      if (error !== undefined) {
        this.#options.log.write('warn', 'hints-not-loaded', { code: error.code });
        return;
      }
      this.#loaded(entries, isPageFull(query, entries));
      this.load();
    });
  }

  /** Recounts all hints, since storage may hold writes that it reported as failed. */
  recount(): void {
    this.#loadGeneration++;
    this.#reading = false;
    for (const target of this.#targets.values()) target.clear();
    this.#changedWhileLoading.clear();
    // Hints in pending write batches are counted with their current value when loading reaches them.
    for (const key of this.#replica.metadata.pendingKeys())
      if (key.startsWith(HINTS_FIRST)) this.#changedWhileLoading.add(key);
    this.#loadedTo = HINTS_FIRST;
    this.load();
  }

  #loaded(entries: readonly StorageEntry[], isFull: boolean): void {
    const last = entries.at(-1);
    const to = last === undefined || !isFull ? HINTS_END : `${last.key}\0`;
    for (const { key, value } of entries)
      if (!this.#changedWhileLoading.has(key)) this.#add(this.#makeTarget(hintTarget(key)), key, value);
    for (const key of this.#changedWhileLoading) {
      if (key >= to) continue;
      this.#changedWhileLoading.delete(key);
      const value = this.#peek(key);
      if (value !== undefined) this.#add(this.#makeTarget(hintTarget(key)), key, value);
    }
    this.#loadedTo = to;
    if (this.isLoading) return;
    const { rows, bytes } = this.totals();
    if (rows > 0) this.#options.log.write('info', 'hints-loaded', { rows, bytes });
  }

  #makeTarget(id: NodeId): HintTarget {
    return this.#targets.getOrInsertComputed(id, () => new HintTarget(id));
  }

  /** True if this node is known to hold no hinted rows. Reference hints do not count. */
  get isEmpty(): boolean {
    return !this.isLoading && [...this.#targets.values()].every(({ full }) => full.size === 0);
  }

  /** Removes the entry of a former member, unless it still has hints. */
  release(id: NodeId): void {
    if (this.#targets.get(id)?.rows === 0) this.#targets.delete(id);
  }

  // Counting.

  #add(target: HintTarget, key: ByteString, value: Uint8Array): void {
    if (!target.isMisdirected && this.targetRoleOf(target.id, hintSlot(key)) !== 'stays')
      target.markMisdirected();
    target.rows++;
    target.bytes += key.length + value.length;
    if (isFullHint(value)) target.full.add(rowOldestTime(value));
    else target.references.add(referenceTime(value));
  }

  #remove(target: HintTarget, key: ByteString, value: Uint8Array): void {
    target.rows--;
    target.bytes -= key.length + value.length;
    if (isFullHint(value)) target.full.remove(rowOldestTime(value));
    else target.references.remove(referenceTime(value));
    assert(target.rows >= 0, 'the hint count is not negative');
  }

  #changed(
    target: HintTarget,
    key: ByteString,
    from: Uint8Array | undefined,
    to: Uint8Array | undefined,
  ): void {
    if (this.isLoading && key >= this.#loadedTo) {
      this.#changedWhileLoading.add(key);
      return;
    }
    if (from !== undefined) this.#remove(target, key, from);
    if (target.unreadable.size > 0) target.unreadable.delete(hintRowKey(key));
    if (to !== undefined) this.#add(target, key, to);
  }

  /** Rolls back the counts for a failed write batch, except for hints that have changed again since. */
  #rollBack(lost: ReadonlyMap<ByteString, Uint8Array | undefined>): void {
    for (const [key, value] of lost) {
      if (!key.startsWith(HINTS_FIRST) || this.#replica.metadata.isInOpenWriteBatch(key)) continue;
      this.#changed(this.#makeTarget(hintTarget(key)), key, value, this.#peek(key));
    }
  }

  /** Returns the hint, or undefined if there is none or the storage read fails. */
  #peek(key: ByteString): Uint8Array | undefined {
    return this.#lookup(key, undefined) ?? undefined;
  }

  // Storing hints.

  /**
   * Stores a hint with a row for a target. `waiter` is notified when it is durable or rejected: `overloaded`
   * if the target's quota is full, `straggler` if the row is at or below the watermark. The caller must have
   * verified the row's checksum, and checked and observed its timestamp.
   * @param isForwarded the row is a hint for another target already. It may exceed the quota if the target has no
   * other hint, since it could otherwise never be delivered
   */
  accept(id: NodeId, rowKey: RowKey, row: Row, waiter: StoredWaiter, isForwarded = false): void {
    if (rowTime(row) <= this.#watermark.enforced) {
      waiter.stored(new CodedError('straggler', 'fail', 'the row is not newer than the hint watermark'));
      return;
    }
    if (this.#replica.isFlushed(rowKey, row)) {
      // A flush has already deleted the row. The replica acknowledges once the flush mark is durable.
      this.#replica.merge(rowKey, row, waiter);
      return;
    }
    const target = this.#makeTarget(id);
    const key = hintKey(id, rowKey);
    const old = this.#lookup(key, waiter);
    if (old === null) return;
    const oldRow = old !== undefined && isFullHint(old) ? this.#intact(id, rowKey, old) : undefined;
    const isDamaged = oldRow === undefined && old !== undefined && isFullHint(old);
    if (isDamaged && (isSiblingsRow(row) || compareRowTimestamps(old, row) > 0)) {
      // A damaged hint may hold an acknowledged write, so neither an older row nor a row with siblings may
      // replace it.
      waiter.stored(unreadableError('fail'));
      return;
    }
    const merged = oldRow === undefined ? row : mergeRows(rowKey, oldRow, row);
    if (merged === oldRow) {
      this.#replica.metadata.whenDurable(key, waiter);
      return;
    }
    const before = old === undefined ? 0 : key.length + old.length;
    const others = target.bytes - before;
    const hasRoom =
      others + key.length + merged.length <= this.#options.bytesMax || (isForwarded && others === 0);
    const slot = rowKeySlot(rowKey);
    if (!target.admission.admits(slot, hasRoom)) {
      this.rejected++;
      waiter.stored(new CodedError('overloaded', 'fail', `the hint quota for ${id} is full`));
      return;
    }
    const rejection = this.#replica.metadata.put(key, merged, waiter, slot);
    if (rejection !== undefined) {
      waiter.stored(rejection);
      return;
    }
    this.accepted++;
    this.#changed(target, key, old, merged);
    target.onChanged?.(rowKey);
  }

  endIteration(): void {
    for (const { admission } of this.#targets.values()) admission.endIteration();
  }

  /**
   * Returns the stored hint, without verifying it. If the storage read fails, notifies `waiter` and returns
   * null.
   */
  #lookup(key: ByteString, waiter: StoredWaiter | undefined): Uint8Array | undefined | null {
    try {
      return this.#replica.metadata.get(key);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      waiter?.stored(error);
      return null;
    }
  }

  /**
   * Stores a reference hint: the target lacks a row that this node holds as a replica. `time` is the row's
   * timestamp in milliseconds. Writes nothing if a hint exists already or there is no space.
   */
  refer(id: NodeId, rowKey: RowKey, time: number): void {
    const target = this.#makeTarget(id);
    const key = hintKey(id, rowKey);
    const old = this.#lookup(key, undefined);
    if (old === null) return;
    if (old === undefined) {
      const value = referenceOf(time);
      const hasRoom = target.bytes + key.length + REFERENCE_BYTES <= this.#options.bytesMax;
      if (!hasRoom || this.#replica.metadata.put(key, value, undefined) !== undefined) return;
      this.#changed(target, key, undefined, value);
    }
    // Also for an existing hint, since a delivery in flight may carry an older row.
    target.onChanged?.(rowKey);
  }

  // Serving reads.

  /**
   * Reports the merge of all hinted rows for a key to `out` once they are durable, or the null timestamp if
   * there are none.
   * @param replicas targets to check as well while the registry is still loading
   */
  read(rowKey: RowKey, replicas: readonly NodeId[], out: ReadWaiter): void {
    const keys: ByteString[] = [];
    let row: Row | undefined;
    try {
      row = this.current(rowKey, replicas, keys);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      out.local(error, TIMESTAMP_NONE, undefined);
      return;
    }
    const durable = (error: CodedError | undefined): void => {
      if (error !== undefined) {
        out.local(error, TIMESTAMP_NONE, undefined);
        return;
      }
      const key = keys.pop();
      if (key === undefined) this.#replica.answer(rowKey, row, out);
      else this.#replica.metadata.whenDurable(key, { stored: durable });
    };
    durable(undefined);
  }

  /**
   * Returns the merge of all hinted rows for a key, durable or not, or undefined if there are none.
   * @param keys receives the keys of the contributing hints
   * @throws CodedError if storage failed or a hint is damaged.
   */
  current(rowKey: RowKey, replicas: readonly NodeId[], keys: ByteString[] = []): Row | undefined {
    let best: Row | undefined;
    const ids = this.isLoading ? new Set([...replicas, ...this.#targets.keys()]) : this.#targets.keys();
    for (const id of ids) {
      if (!this.isLoading && this.#targets.get(id)?.rows === 0) continue;
      const key = hintKey(id, rowKey);
      const value = this.#replica.metadata.get(key);
      if (value === undefined || !isFullHint(value)) continue;
      if (this.#intact(id, rowKey, value) === undefined) throw unreadableError('none');
      const merged = best === undefined ? value : mergeRows(rowKey, best, value);
      if (merged === best) continue;
      // If this hint supersedes the earlier ones, only it must be durable. With siblings, every hint
      // contributes.
      if (merged === value) keys.length = 0;
      keys.push(key);
      best = merged;
    }
    return best;
  }

  /** Returns the hinted row, or undefined if it fails its checksum. Damage is recorded and logged once. */
  #intact(id: NodeId, rowKey: RowKey, value: Uint8Array): Row | undefined {
    if (!this.#options.storage.durable || isRowIntact(rowKey, value)) return value;
    const { unreadable } = this.#makeTarget(id);
    if (unreadable.has(rowKey) || unreadable.size >= UNREADABLE_MAX) return undefined;
    unreadable.set(rowKey, new UnreadableHint());
    this.damaged++;
    const meaning =
      'a hint for this member fails its checksum: it is kept but not delivered, and the row is requested from the replicas';
    this.#options.log.write('alarm', 'hint-damaged', { target: id, meaning });
    return undefined;
  }

  /**
   * Returns the apparent timestamp of a damaged hint. If the hint is gone or has become readable, removes it
   * from the damaged hints and returns undefined.
   * @throws CodedError if the storage read fails.
   */
  unreadableTimestamp(id: NodeId, rowKey: RowKey): Timestamp | undefined {
    const value = this.#replica.metadata.get(hintKey(id, rowKey));
    const damaged = value !== undefined && isFullHint(value) && !isRowIntact(rowKey, value);
    if (damaged) return rowTimestamp(value);
    this.#targets.get(id)?.unreadable.delete(rowKey);
    return undefined;
  }

  // Delivering hints.

  /**
   * Returns the row to deliver: the hinted row or, for a reference hint, the replica's current row. Returns
   * undefined if the row is not yet durable, or the hint is gone, damaged or obsolete. An obsolete hint is
   * deleted.
   * @throws CodedError if the storage read fails.
   */
  rowToSend(id: NodeId, rowKey: RowKey): Row | undefined {
    if (!this.mayDeliver(id, rowKey)) return undefined;
    const value = this.#get(id, rowKey);
    if (value === undefined) return undefined;
    const row = isFullHint(value) ? this.#intact(id, rowKey, value) : this.#replicaRow(rowKey);
    // Siblings must be durable locally before they are sent. Otherwise a peer that held them would mistake a
    // power failure for the loss of this disk.
    const isEarly =
      row !== undefined && !isFullHint(value) && isSiblingsRow(row) && this.#replica.isInFlight(rowKey);
    if (isEarly) return undefined;
    if (row !== undefined && !this.#replica.flushes.coversDurably(rowKey, row)) return row;
    // A damaged hint is kept, since it may be the only copy of its row: see
    // `src/node/leaderless/handoff/hint-repair.ts`.
    if (row !== undefined || !isFullHint(value)) this.delete(id, rowKey);
    return undefined;
  }

  /**
   * Returns true if a hint may be delivered. An outgoing replica receives it only after it has been forwarded
   * to the new replicas.
   */
  mayDeliver(id: NodeId, rowKey: RowKey): boolean {
    const role = this.targetRoleOf(id, rowKeySlot(rowKey));
    return role === 'stays' || (role === 'goes' && this.#targets.get(id)?.isForwarded === true);
  }

  /**
   * Returns the hinted row, null for a reference hint, or undefined if the hint is gone or damaged.
   * @throws CodedError if the storage read fails.
   */
  rowToForward(id: NodeId, rowKey: RowKey): Row | null | undefined {
    const value = this.#get(id, rowKey);
    if (value === undefined) return undefined;
    return isFullHint(value) ? this.#intact(id, rowKey, value) : null;
  }

  /**
   * Reads a hint for delivery. If storage has lost its value, deletes the hint.
   * @throws CodedError if the storage read fails temporarily.
   */
  #get(id: NodeId, rowKey: RowKey): Uint8Array | undefined {
    const key = hintKey(id, rowKey);
    try {
      return this.#replica.metadata.get(key);
    } catch (error) {
      if (!(error instanceof CodedError) || error.code !== 'corrupt') throw error;
      if (this.#replica.metadata.put(key, undefined, undefined) !== undefined) return undefined;
      this.damaged++;
      const meaning =
        'the disk lost a hint for this member: the member receives the row only if another node also holds it';
      this.#options.log.write('alarm', 'hint-lost', { target: id, meaning });
      // The lost hint's size and time are unknown.
      this.recount();
      return undefined;
    }
  }

  /** Returns the row keys of a target's hints that are not yet durable, which a range read may miss. */
  pendingOf(id: NodeId): RowKey[] {
    return [...this.#replica.metadata.pendingKeys()]
      .filter((key) => key.startsWith(hintKey(id, '')))
      .map(hintRowKey);
  }

  /**
   * Returns the local replica's row, or undefined if it is missing or damaged. A damaged row must be repaired
   * from other replicas first.
   */
  #replicaRow(rowKey: RowKey): Row | undefined {
    try {
      return this.#replica.peek(rowKey);
    } catch (error) {
      if (!(error instanceof CodedError) || error.code !== 'corrupt') throw error;
      return undefined;
    }
  }

  /**
   * Deletes a hint whose row was delivered or is obsolete.
   * @returns false if storage rejected the deletion.
   */
  delete(id: NodeId, rowKey: RowKey): boolean {
    const key = hintKey(id, rowKey);
    const old = this.#peek(key);
    if (old === undefined) return true;
    if (this.#replica.metadata.put(key, undefined, undefined) !== undefined) return false;
    this.#changed(this.#makeTarget(id), key, old, undefined);
    return true;
  }

  // The hint watermark.

  /**
   * The announced watermark, in timestamp milliseconds. This node holds no hinted row at or below it and will
   * accept none, even after a restart (`hint-watermark.ts`). It never falls.
   */
  get hintsClosedUpTo(): number {
    return this.#watermark.announced;
  }

  /**
   * Raises the watermark, durably with the next write batch. Call it only while peers confirm the local
   * clock: a watermark from a clock that is far ahead would reject hints until real time catches up.
   * @param now the current timestamp, in milliseconds
   */
  raiseWatermark(now: number): void {
    this.#watermark.raise(now - this.#options.marginMs);
  }

  /** The enforced watermark: hinted rows at or below this time are rejected. Milliseconds. */
  get rejectedUpTo(): number {
    return this.#watermark.enforced;
  }

  #emptyTo(): number {
    if (this.isLoading) return Number.NEGATIVE_INFINITY;
    let oldest = Number.POSITIVE_INFINITY;
    for (const { full } of this.#targets.values()) oldest = Math.min(oldest, full.oldest() ?? oldest);
    return oldest - 1;
  }
}

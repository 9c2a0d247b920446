/**
 * Delivers hints to a member that is live again.
 *
 * A target's hints are sent in key order within a window, and each is deleted only after the target
 * acknowledges it as durable. A hint that changed meanwhile is kept and resent. Delivery is rate-limited, the
 * window shrinks under load, and an unresponsive target is retried with exponential backoff.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, caught, type ErrorCode } from '../../../base/errors.ts';
import type { Log } from '../../../ports/log.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import type { Budget } from '../../runtime/throttle.ts';
import { hintKey, hintRowKey, hintsEndOf } from './hint-keys.ts';
import type { HintRegistry } from './hint-registry.ts';

/** Maximum rows and bytes in flight to one target. */
export const HANDOFF_WINDOW_ROWS = 64;
const windowBytesMax = 256 * 1024;

/** Hint keys read per page. */
const pageRows = 512;

const backoffMinMs = 100;
const backoffMaxMs = 5000;

/** A row in flight. */
export interface Delivery {
  readonly rowKey: RowKey;
  readonly bytes: number;
  /** The hint or the topology changed after the row was sent, so the hint must be kept. */
  changed: boolean;
}

export interface HandoffOptions {
  readonly target: NodeId;
  readonly registry: HintRegistry;
  readonly storage: Storage;
  /** The token bucket for bytes sent. */
  readonly budget: Budget;
  readonly log: Log;
  /** Sends a row to the target and later reports the result. Returns false if it cannot be sent now. */
  readonly send: (handoff: Handoff, delivery: Delivery, row: Row) => boolean;
  /** Schedules a call of `pump`. */
  readonly wake: () => void;
}

/** Delivers the hints of one target. */
export class Handoff {
  readonly #options: HandoffOptions;
  /** The current page of keys, and the index of the next one. */
  #page: RowKey[] = [];
  #next = 0;
  #reading = false;
  /** The start of the next page; undefined between passes. */
  #cursor: ByteString | undefined = undefined;
  #lastPage = false;
  readonly #inFlight: Map<RowKey, Delivery> = new Map();
  #bytesInFlight = 0;
  /** Whether this pass resolved a hint, and whether it backed off. */
  #progressed = false;
  #paused = false;
  #live = false;
  #pausedUntil = 0;
  #backoffMs = backoffMinMs;
  #rateRows = 0;
  #rateSince = 0;
  /** Since startup: rows and bytes that the target acknowledged, and rows that it rejected as too old. */
  rowsDelivered = 0;
  bytesDelivered = 0;
  stragglers = 0;
  /** Recent delivery rate. */
  rowsPerSecond = 0;

  constructor(options: HandoffOptions) {
    this.#options = options;
  }

  get target(): NodeId {
    return this.#options.target;
  }

  get #rows(): number {
    return this.#options.registry.target(this.target)?.rowsReadable ?? 0;
  }

  /** Updates the target's liveness and the delivery rate. */
  tick(now: number, live: boolean): void {
    if (live !== this.#live) {
      this.#live = live;
      this.#pausedUntil = 0;
      this.#backoffMs = backoffMinMs;
      if (!live) this.#endPass();
    }
    if (now - this.#rateSince < 1000) return;
    this.rowsPerSecond = Math.round(((this.rowsDelivered - this.#rateRows) * 1000) / (now - this.#rateSince));
    this.#rateRows = this.rowsDelivered;
    this.#rateSince = now;
  }

  /**
   * Keeps the hints that are in flight during a topology change, since the target may no longer be a replica
   * when it stores them.
   */
  topologyChanged(): void {
    for (const delivery of this.#inFlight.values()) delivery.changed = true;
  }

  get isIdle(): boolean {
    return this.#inFlight.size === 0;
  }

  /** Sends as much as the budget allows, with at most `rowsMax` rows in flight. */
  pump(now: number, rowsMax: number): void {
    if (!this.#live || now < this.#pausedUntil) return;
    if (this.#cursor === undefined && !this.#begin()) return;
    const { budget, send } = this.#options;
    while (this.#inFlight.size < rowsMax && this.#bytesInFlight < windowBytesMax) {
      if (this.#next >= this.#page.length) {
        this.#readNextPage(now);
        return;
      }
      if (!budget.isOpen) return;
      const rowKey = this.#page[this.#next++]!;
      if (this.#inFlight.has(rowKey)) continue;
      const row = this.#rowToSend(rowKey, now);
      if (row === null) return;
      if (row === undefined) continue;
      const delivery: Delivery = { rowKey, bytes: rowKey.length + row.length, changed: false };
      this.#inFlight.set(rowKey, delivery);
      this.#bytesInFlight += delivery.bytes;
      if (!send(this, delivery, row)) {
        this.#removeDelivery(delivery);
        this.#next--;
        this.#backOff(now);
        return;
      }
      budget.spend(delivery.bytes);
    }
  }

  /** Returns null if the storage read fails. */
  #rowToSend(rowKey: RowKey, now: number): Row | undefined | null {
    const row = caught(() => this.#options.registry.rowToSend(this.target, rowKey));
    if (!(row instanceof CodedError)) return row;
    this.#backOff(now);
    return null;
  }

  #begin(): boolean {
    const rows = this.#rows;
    if (rows === 0) return false;
    this.#cursor = hintKey(this.target, '');
    this.#lastPage = false;
    this.#progressed = false;
    this.#paused = false;
    this.#page = [];
    this.#next = 0;
    this.#options.registry.target(this.target)!.onChanged = (rowKey) => {
      const delivery = this.#inFlight.get(rowKey);
      if (delivery !== undefined) delivery.changed = true;
    };
    this.#options.log.write('info', 'handoff-begins', { target: this.target, rows });
    return true;
  }

  #readNextPage(now: number): void {
    if (this.#reading) return;
    if (this.#lastPage) {
      if (this.#inFlight.size === 0) this.#passEnded(now);
      return;
    }
    this.#reading = true;
    const from = this.#cursor!;
    const query = { from, to: hintsEndOf(this.target), limit: pageRows, headsOnly: true };
    this.#options.storage.range(query, (error, entries) => {
      this.#reading = false;
      // The target became unavailable meanwhile.
      if (this.#cursor !== from) return;
      if (error !== undefined) {
        this.#options.log.write('warn', 'hints-not-read', { target: this.target, code: error.code });
        this.#endPass();
        return;
      }
      this.#page = entries.map(({ key }) => hintRowKey(key));
      this.#next = 0;
      this.#lastPage = entries.length < pageRows;
      const last = entries.at(-1);
      if (last !== undefined) this.#cursor = `${last.key}\0`;
      this.#options.wake();
    });
  }

  #passEnded(now: number): void {
    const rows = this.#rows;
    const { rowsDelivered, bytesDelivered } = this;
    this.#options.log.write('info', 'handoff-pass-ended', {
      target: this.target,
      rowsLeft: rows,
      rowsDelivered,
      bytesDelivered,
    });
    const stuck = rows > 0 && !this.#progressed && !this.#paused;
    this.#endPass();
    if (stuck) this.#backOff(now);
    else if (rows > 0) this.#options.wake();
  }

  #endPass(): void {
    this.#cursor = undefined;
    this.#page = [];
    this.#next = 0;
  }

  #removeDelivery(delivery: Delivery): void {
    this.#inFlight.delete(delivery.rowKey);
    this.#bytesInFlight -= delivery.bytes;
  }

  // Delivery results.

  /** Handles an acknowledgement: the target durably holds the row or a newer one. */
  stored(delivery: Delivery): void {
    this.#removeDelivery(delivery);
    this.rowsDelivered++;
    this.bytesDelivered += delivery.bytes;
    this.#backoffMs = backoffMinMs;
    this.#progressed = true;
    if (!delivery.changed) this.#options.registry.delete(this.target, delivery.rowKey);
    this.#options.wake();
  }

  /** Handles a rejection by the target. */
  rejected(delivery: Delivery, code: ErrorCode, now: number): void {
    this.#removeDelivery(delivery);
    if (code !== 'straggler') {
      this.#backOff(now);
      return;
    }
    // The row is behind the target's fence, so it is either deleted or already on all replicas.
    this.stragglers++;
    this.#progressed = true;
    if (!delivery.changed) this.#options.registry.delete(this.target, delivery.rowKey);
    this.#options.wake();
  }

  /** Handles a missing reply. The target may or may not hold the row. */
  lost(delivery: Delivery, now: number): void {
    this.#removeDelivery(delivery);
    this.#backOff(now);
  }

  /** Pauses delivery. Failures during a pause do not extend it, so a rejected window counts once. */
  #backOff(now: number): void {
    if (now < this.#pausedUntil) return;
    this.#paused = true;
    this.#pausedUntil = now + this.#backoffMs;
    this.#backoffMs = Math.min(backoffMaxMs, this.#backoffMs * 2);
  }
}

/**
 * The latest consensus record of each quiescent slot: one whose record is durable and truncated. Nearly all
 * slots are quiescent at any time. Entries are updated in place, because a new object per write would outlive
 * the young generation and burden the garbage collector.
 *
 * The stored copy of such a record may be *stale*, meaning that it still contains the rows. That is safe,
 * being equivalent to a truncation message that has not arrived yet, and the slot's next record overwrites it
 * anyway. It is therefore rewritten only if the slot stays quiescent.
 */

import type { ByteString } from '../base/bytes.ts';
import type { Ballot } from '../paxos/ballot.ts';
import { SLOT_COUNT } from '../ring/slots.ts';

/** Mutated by the slot's next record; copy it to retain it. */
export interface QuiescentRecord {
  ballot: Ballot;
  number: number;
  receipts: ByteString;
  /** Not persisted. */
  isCommitted: boolean;
}

export class QuiescentRecords {
  readonly #records: (QuiescentRecord | undefined)[] = new Array(SLOT_COUNT);
  /** Per slot, the time of the oldest row in the stale stored record; 0 if it is not stale. */
  readonly #staleTimes: Float64Array = new Float64Array(SLOT_COUNT);
  /** When the stored record became stale, in monotonic milliseconds; Infinity while it is being rewritten. */
  readonly #staleSince: Float64Array = new Float64Array(SLOT_COUNT);
  /** When each slot became quiescent, in monotonic milliseconds. */
  readonly #since: Float64Array = new Float64Array(SLOT_COUNT);
  #staleCount = 0;

  get(slot: number): QuiescentRecord | undefined {
    return this.#records[slot];
  }

  set(
    slot: number,
    ballot: Ballot,
    number: number,
    receipts: ByteString,
    isCommitted: boolean,
    now: number,
  ): void {
    this.#since[slot] = now;
    const record = this.#records[slot];
    if (record === undefined) {
      this.#records[slot] = { ballot, number, receipts, isCommitted };
      return;
    }
    record.ballot = ballot;
    record.number = number;
    record.receipts = receipts;
    record.isCommitted = isCommitted;
  }

  /** Drops the receipts of slots that were quiescent before `before`, and prunes the others. */
  pruneReceipts(before: number, prune: (receipts: ByteString) => ByteString): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const record = this.#records[slot];
      if (record === undefined || record.receipts === '') continue;
      record.receipts = this.#since[slot]! < before ? '' : prune(record.receipts);
    }
  }

  delete(slot: number): void {
    this.#records[slot] = undefined;
    this.clearStale(slot);
  }

  /** Marks the slot's stored record as stale. `time` is that of its oldest row. */
  markStale(slot: number, time: number, now: number): void {
    if (this.#staleTimes[slot] === 0) this.#staleCount++;
    this.#staleTimes[slot] = Math.max(time, 1);
    this.#staleSince[slot] = now;
  }

  /** Clears the stale mark, because the slot's stored record has been durably replaced. */
  clearStale(slot: number): void {
    if (this.#staleTimes[slot] !== 0) this.#staleCount--;
    this.#staleTimes[slot] = 0;
  }

  /** Returns the time of the oldest row in the slot's stale stored record, or Infinity. */
  staleTime(slot: number): number {
    return this.#staleTimes[slot] || Number.POSITIVE_INFINITY;
  }

  /**
   * Returns the slots that became stale before `before`, each only once. The caller must follow up with
   * `clearStale` or `markStale`.
   */
  takeStale(before: number): readonly number[] {
    const slots: number[] = [];
    for (let slot = 0, left = this.#staleCount; left > 0; slot++) {
      if (this.#staleTimes[slot] === 0) continue;
      left--;
      if (this.#staleSince[slot]! >= before) continue;
      this.#staleSince[slot] = Number.POSITIVE_INFINITY;
      slots.push(slot);
    }
    return slots;
  }
}

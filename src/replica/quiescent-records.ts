/**
 * The latest consensus record of each quiescent slot: one whose record is durable and truncated. Nearly all
 * slots are quiescent at any time. Entries are updated in place, because a new object per write would outlive
 * the young generation and burden the garbage collector.
 */

import type { ByteString } from '../base/bytes.ts';
import { type Ballot, compareBallots } from '../paxos/ballot.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import type { TruncatedRecord } from './consensus-record.ts';

/** Mutated by the slot's next record; copy it to retain it. */
export interface QuiescentRecord {
  ballot: Ballot;
  number: number;
  receipts: ByteString;
  /** Not persisted. */
  isCommitted: boolean;
  /** When the slot became quiescent, in whole monotonic seconds, rounded up. An integer is not boxed. */
  since: number;
}

export class QuiescentRecords {
  readonly #records: (QuiescentRecord | undefined)[] = new Array(SLOT_COUNT).fill(undefined);

  get(slot: number): QuiescentRecord | undefined {
    return this.#records[slot];
  }

  /** @param now monotonic milliseconds */
  set(slot: number, { ballot, number, receipts }: TruncatedRecord, isCommitted: boolean, now: number): void {
    const since = Math.ceil(now / 1000) | 0;
    const record = this.#records[slot];
    if (record === undefined) {
      this.#records[slot] = { ballot, number, receipts, isCommitted, since };
      return;
    }
    if (compareBallots(record.ballot, ballot) !== 0) record.ballot = ballot;
    record.number = number;
    record.receipts = receipts;
    record.isCommitted = isCommitted;
    record.since = since;
  }

  /**
   * Drops the receipts of slots that were quiescent before `before`, and prunes the others.
   * @param changed called for each slot that has lost receipts
   */
  pruneReceipts(
    before: number,
    prune: (receipts: ByteString) => ByteString,
    changed: (slot: number) => void,
  ): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const record = this.#records[slot];
      if (record === undefined || record.receipts === '') continue;
      const { length } = record.receipts;
      record.receipts = record.since * 1000 < before ? '' : prune(record.receipts);
      if (record.receipts.length !== length) changed(slot);
    }
  }

  delete(slot: number): void {
    this.#records[slot] = undefined;
  }
}

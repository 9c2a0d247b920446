/**
 * An acceptor's consensus records at the instant of a snapshot. They are taken from memory and served as if each
 * had a slot entry, so readers need not know the journal. Receipts are omitted.
 */

import type { ByteString } from '../base/bytes.ts';
import type { Ballot } from '../paxos/ballot.ts';
import type { RangeQuery, StorageEntry } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { type ConsensusRecord, type RecordId, withoutRows } from './consensus-record.ts';
import { inNamespace, SITE_LOG } from './load-entries.ts';
import { encodeSlotEntry, numberedKey, numberOfKey, SLOT_ENTRY_PREFIX } from './record-entries.ts';

/** The prefixes under which a snapshot reads the log of the whole cluster, and that of a site. */
export const RECORD_RANGES: readonly ByteString[] = [
  SLOT_ENTRY_PREFIX,
  inNamespace(SITE_LOG, SLOT_ENTRY_PREFIX),
];

/** A record whose write was submitted before the snapshot. The write ends before the snapshot is read. */
export interface SubmittedRecord {
  readonly record: ConsensusRecord;
  readonly bundle: { readonly isLost: boolean };
}

export class RecordSnapshot {
  readonly #ballots: (Ballot | undefined)[] = new Array(SLOT_COUNT);
  readonly #numbers: Uint32Array = new Uint32Array(SLOT_COUNT);
  readonly #submitted: Map<number, SubmittedRecord[]> = new Map();

  /** Sets the record that counts if all submitted ones of the slot are lost. */
  setTruncated(slot: number, { ballot, number }: RecordId): void {
    this.#ballots[slot] = ballot;
    this.#numbers[slot] = number;
  }

  /** Add a slot's records newest first. */
  addSubmitted(slot: number, record: SubmittedRecord): void {
    this.#submitted.set(slot, [...(this.#submitted.get(slot) ?? []), record]);
  }

  /** Like `StorageSnapshot.range`, for keys under one of `RECORD_RANGES`. */
  range(
    { from, to, limit, bytesMax = Infinity }: RangeQuery,
    prefix: ByteString = SLOT_ENTRY_PREFIX,
  ): readonly StorageEntry[] {
    const entries: StorageEntry[] = [];
    let slot = numberOfKey(prefix, from.slice(0, prefix.length + 2));
    for (let bytes = 0; slot < SLOT_COUNT && entries.length < limit && bytes < bytesMax; slot++) {
      const record = this.#record(slot);
      if (record === undefined) continue;
      const key = numberedKey(prefix, slot);
      if (key >= to) break;
      if (key < from) continue;
      const value = encodeSlotEntry(record);
      entries.push({ key, value });
      bytes += value.length;
    }
    return entries;
  }

  #record(slot: number): ConsensusRecord | undefined {
    const submitted = this.#submitted.get(slot)?.find(({ bundle }) => !bundle.isLost);
    if (submitted !== undefined) return { ...submitted.record, receipts: '' };
    const ballot = this.#ballots[slot];
    return ballot && withoutRows({ ballot, number: this.#numbers[slot]!, receipts: '', loan: 0 });
  }
}

/**
 * The latest consensus record of each slot, in memory. It is either *active*, in a bundle, or *truncated*: durable and
 * without rows, so that only its id and receipts remain.
 *
 * Nearly all slots are truncated and without receipts at any time. Their ids are kept in flat arrays. Bundles and
 * receipts are kept in small maps, because a pointer from a large, old array to a new object costs several cache misses
 * in the garbage collector's write barrier.
 */

import type { ByteString } from '../base/bytes.ts';
import { youngCopy } from '../base/young-map.ts';
import { type Ballot, compareBallots } from '../paxos/ballot.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import {
  type ConsensusRecord,
  compareRecords,
  RECEIPTS_KEPT_MS,
  type RecordId,
  type TruncatedRecord,
} from './consensus-record.ts';
import type { RecordBundle } from './record-bundle.ts';

/** Receipts are rarely dropped sooner than this after truncation, in milliseconds. */
const receiptsMsMin = 25;

interface KeptReceipts {
  receipts: ByteString;
  /** When the record was truncated, in monotonic milliseconds. */
  readonly since: number;
}

export class LatestRecords {
  #bundles: Map<number, RecordBundle> = new Map();
  /** The latest truncated record of each slot. It counts again if the write of the active one fails. */
  readonly #ballots: (Ballot | undefined)[] = new Array(SLOT_COUNT).fill(undefined);
  readonly #numbers: Uint32Array = new Uint32Array(SLOT_COUNT);
  readonly #loans: Float64Array = new Float64Array(SLOT_COUNT);
  #receipts: Map<number, KeptReceipts> = new Map();
  /** False until a record has a loan number, so that reads need not look for one. */
  hasLoans = false;

  /** The bundles of the active records, by slot, oldest first. */
  get bundles(): ReadonlyMap<number, RecordBundle> {
    return this.#bundles;
  }

  /** Returns the bundle with the slot's latest record, unless that is truncated. */
  bundleOf(slot: number): RecordBundle | undefined {
    return this.#bundles.get(slot);
  }

  /** Returns the slot's latest record, unless it is truncated. */
  active(slot: number): ConsensusRecord | undefined {
    return this.bundleOf(slot)?.recordOf(slot);
  }

  /** Returns the slot's latest truncated record. An `active` one takes precedence. */
  truncated(slot: number): TruncatedRecord | undefined {
    const ballot = this.#ballots[slot];
    if (ballot === undefined) return undefined;
    const receipts = this.#receipts.get(slot)?.receipts ?? '';
    return { ballot, number: this.#numbers[slot]!, receipts, loan: this.#loans[slot]! };
  }

  loanOf(slot: number): number {
    return this.active(slot)?.loan ?? this.#loans[slot]!;
  }

  ballotOf(slot: number): Ballot | undefined {
    return this.active(slot)?.ballot ?? this.#ballots[slot];
  }

  /** Returns a negative number, zero or a positive number if `id` is below, equal to or above the slot's latest. */
  compare(id: RecordId, slot: number): number {
    const active = this.active(slot);
    if (active !== undefined) return compareRecords(id, active);
    const ballot = this.#ballots[slot];
    return ballot === undefined ? 1 : compareBallots(id.ballot, ballot) || id.number - this.#numbers[slot]!;
  }

  /** Adds a bundle. Its slots must have no active record. */
  add(bundle: RecordBundle): void {
    for (const slot of bundle.slots) this.#bundles.set(slot, bundle);
    for (const record of bundle.records) this.hasLoans ||= record!.loan !== 0;
  }

  /** Removes the slot's active record, and returns it. */
  remove(slot: number): ConsensusRecord {
    const record = this.#bundles.get(slot)!.remove(slot);
    this.#bundles.delete(slot);
    return record;
  }

  /**
   * Keeps only the id, the receipts and the loan number of the slot's active record.
   * @param now monotonic milliseconds
   */
  truncate(slot: number, now: number): void {
    const { ballot, number, receipts, loan } = this.remove(slot);
    if (this.#ballots[slot] !== ballot) this.#ballots[slot] = ballot;
    this.#numbers[slot] = number;
    if (this.hasLoans) this.#loans[slot] = loan;
    if (receipts === '') this.#receipts.delete(slot);
    else this.#receipts.set(slot, { receipts, since: now });
  }

  /** Deletes the slot's truncated record. */
  forget(slot: number): void {
    this.#ballots[slot] = undefined;
    this.#loans[slot] = 0;
    this.#receipts.delete(slot);
  }

  /** See `youngCopy`. */
  tick(): void {
    this.#bundles = youngCopy(this.#bundles);
  }

  /** See `ConsensusLog.pruneReceipts`. Calls `changed` with each slot that loses some. */
  pruneReceipts(
    now: number,
    prune: (receipts: ByteString) => ByteString,
    changed: (slot: number) => void,
  ): void {
    const all = this.#receipts;
    this.#receipts = new Map();
    all.forEach((kept, slot) => {
      const ageMs = now - kept.since;
      const receipts =
        ageMs < receiptsMsMin ? kept.receipts : ageMs > RECEIPTS_KEPT_MS ? '' : prune(kept.receipts);
      if (receipts.length !== kept.receipts.length) changed(slot);
      kept.receipts = receipts;
      if (receipts !== '') this.#receipts.set(slot, kept);
    });
  }
}

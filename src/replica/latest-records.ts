/**
 * The latest consensus record of each slot, in memory. It is either in a bundle, or *quiescent*: durable, truncated
 * and without receipts, so that only its id remains. Nearly all slots are quiescent at any time. Their ids are kept in
 * flat arrays, because an object per slot would cost a cache miss per access and burden the garbage collector.
 */

import { type Ballot, compareBallots } from '../paxos/ballot.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { type ConsensusRecord, compareRecords, type RecordId } from './consensus-record.ts';
import type { RecordBundle } from './record-bundle.ts';

export class LatestRecords {
  readonly #bundleOf: (RecordBundle | undefined)[] = new Array(SLOT_COUNT).fill(undefined);
  readonly #ballots: (Ballot | undefined)[] = new Array(SLOT_COUNT).fill(undefined);
  readonly #numbers: Uint32Array = new Uint32Array(SLOT_COUNT);
  /** All bundles that have records, and some empty ones, in the order in which they were added. */
  #bundles: RecordBundle[] = [];

  get bundles(): readonly RecordBundle[] {
    return this.#bundles;
  }

  /** Returns the bundle with the slot's latest record, unless the slot is quiescent. */
  bundleOf(slot: number): RecordBundle | undefined {
    return this.#bundles.length === 0 ? undefined : this.#bundleOf[slot];
  }

  /** Returns the slot's latest record, unless the slot is quiescent. */
  active(slot: number): ConsensusRecord | undefined {
    return this.bundleOf(slot)?.recordOf(slot);
  }

  /** Returns the id of the slot's latest quiescent record. An `active` one takes precedence. */
  quiescent(slot: number): RecordId | undefined {
    const ballot = this.#ballots[slot];
    return ballot && { ballot, number: this.#numbers[slot]! };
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
    this.#bundles.push(bundle);
    for (const slot of bundle.slots) this.#bundleOf[slot] = bundle;
  }

  /** Removes the slot's active record, and returns it. */
  remove(slot: number): ConsensusRecord {
    const record = this.#bundleOf[slot]!.remove(slot);
    this.#bundleOf[slot] = undefined;
    return record;
  }

  /** Keeps only the id of the slot's active record. */
  quiesce(slot: number): void {
    const { ballot, number } = this.remove(slot);
    if (this.#ballots[slot] !== ballot) this.#ballots[slot] = ballot;
    this.#numbers[slot] = number;
  }

  forgetQuiescent(slot: number): void {
    this.#ballots[slot] = undefined;
  }

  /** Call it several times a second. */
  dropEmptyBundles(): void {
    if (this.#bundles.length > 0) this.#bundles = this.#bundles.filter(({ count }) => count > 0);
  }
}

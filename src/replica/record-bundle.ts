/**
 * A bundle: consensus records of different slots that are accepted, applied and truncated together. Most have
 * several records under load, and the acceptor then does its bookkeeping once for all. See `consensus-log.ts`.
 */

import type { ConsensusRecord, RecordId } from './consensus-record.ts';
import type { WriteBatch } from './write-batch.ts';

/** A record that a bundle replaced. It counts again if the write of that bundle fails. */
export interface ReplacedRecord {
  readonly record: ConsensusRecord;
  readonly bundle: RecordBundle;
  /** The record that this one replaced, unless this one was durable by then. */
  readonly previous: ReplacedRecord | undefined;
}

export class RecordBundle {
  readonly slots: readonly number[];
  /** The record of each slot, or undefined once it has been replaced or truncated. */
  readonly records: (ConsensusRecord | undefined)[];
  /** When it was accepted, in monotonic milliseconds; 0 if it was loaded from storage or adopted. */
  readonly since: number;
  /** The batch that stores the records, until it completes. */
  writeBatch: WriteBatch | undefined = undefined;
  /** That batch failed. */
  isLost = false;
  /** By slot, until the bundle is durable. */
  replaced: Map<number, ReplacedRecord> | undefined = undefined;
  /** By slot, the first of a series of earlier records that were all replaced before they were applied. */
  unappliedSince: Map<number, RecordId> | undefined = undefined;
  /** False if a record was replaced before it was applied. */
  isComplete = true;
  /** The rows have been merged into the local key space. Not persisted. */
  isApplied: boolean;
  /** The applied rows are durable. */
  isAppliedDurably: boolean;
  /** A write quorum has applied the rows, so the records no longer need them. */
  isAppliedOnQuorum: boolean;

  constructor(slots: readonly number[], records: ConsensusRecord[], since: number) {
    this.slots = slots;
    this.records = records;
    this.since = since;
    let isEmpty = true;
    for (const { rows } of records) isEmpty &&= rows.length === 0;
    this.isApplied = isEmpty;
    this.isAppliedDurably = isEmpty;
    this.isAppliedOnQuorum = isEmpty;
  }

  recordOf(slot: number): ConsensusRecord | undefined {
    return this.records[this.#indexOf(slot)];
  }

  /** Returns a slot's position, or `slots.length` if it is missing. For small bundles, a loop is faster than `indexOf`. */
  #indexOf(slot: number): number {
    const { slots } = this;
    let at = 0;
    while (at < slots.length && slots[at] !== slot) at++;
    return at;
  }

  /** Removes the record of a slot, and returns it. */
  remove(slot: number): ConsensusRecord {
    const at = this.#indexOf(slot);
    const record = this.records[at]!;
    this.records[at] = undefined;
    return record;
  }
}

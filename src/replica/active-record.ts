/** The in-memory state of a slot's consensus record until the slot is quiescent. See `consensus-log.ts`. */

import type { CodedError } from '../base/errors.ts';
import type { ConsensusRecord, RecordId } from './consensus-record.ts';
import type { StoredWaiter, WriteBatch } from './write-batch.ts';

export interface ActiveRecordEvents {
  /** Called when the write of the record has succeeded or failed. */
  written(state: ActiveRecord): void;
  /** Called when the write of its rows to the key space has succeeded or failed. */
  applied(state: ActiveRecord): void;
}

export class ActiveRecord implements StoredWaiter {
  readonly #events: ActiveRecordEvents;
  readonly slot: number;
  readonly record: ConsensusRecord;
  /** The latest record known to be committed: this one or an earlier one. Not persisted. */
  committed: RecordId | undefined;
  /** When the record was accepted, in monotonic milliseconds; 0 if it was loaded from storage or adopted. */
  readonly acceptedAt: number;
  /** The batch that stores the record, until it completes. */
  writeBatch: WriteBatch | undefined = undefined;
  /** That batch failed. */
  isLost = false;
  /** The record that this one replaced, retained until this one is durable. */
  previous: ActiveRecord | undefined = undefined;
  /** The record's rows have been merged into the local key space. Not persisted. */
  isApplied: boolean;
  /** The applied rows are durable. */
  isAppliedDurably: boolean;
  /** A write quorum has applied the rows, so the record no longer needs them. */
  isAppliedOnQuorum: boolean;
  /** See `memory-reservations.ts`. */
  reservedBytes = 0;

  constructor(
    events: ActiveRecordEvents,
    slot: number,
    record: ConsensusRecord,
    committed: RecordId | undefined,
    acceptedAt: number,
  ) {
    this.#events = events;
    this.slot = slot;
    this.record = record;
    this.committed = committed;
    this.acceptedAt = acceptedAt;
    const isEmpty = record.rows.size === 0;
    this.isApplied = isEmpty;
    this.isAppliedDurably = isEmpty;
    this.isAppliedOnQuorum = isEmpty;
  }

  stored(error: CodedError | undefined): void {
    this.writeBatch = undefined;
    if (error === undefined) this.previous = undefined;
    else this.isLost = true;
    this.#events.written(this);
  }

  /** Returns the latest earlier record that is not lost, if it is still active. */
  rollBack(): ActiveRecord | undefined {
    let last = this.previous;
    while (last?.isLost) last = last.previous;
    // The rows applied since may have been lost along with the later record.
    if (last !== undefined) last.isApplied = last.isAppliedDurably = last.record.rows.size === 0;
    return last;
  }
}

/** Waits until all rows of a record are durable in the key space, or one has failed. */
export class RowsApplied implements StoredWaiter {
  readonly #events: ActiveRecordEvents;
  readonly #state: ActiveRecord;
  readonly #waiter: StoredWaiter | undefined;
  #remaining: number;

  constructor(events: ActiveRecordEvents, state: ActiveRecord, waiter: StoredWaiter | undefined) {
    this.#events = events;
    this.#state = state;
    this.#waiter = waiter;
    this.#remaining = state.record.rows.size;
  }

  stored(error: CodedError | undefined): void {
    if (this.#remaining === 0) return;
    this.#remaining = error === undefined ? this.#remaining - 1 : 0;
    if (this.#remaining > 0) return;
    // If the write failed, the rows are not applied after all.
    this.#state.isApplied = this.#state.isAppliedDurably = error === undefined;
    this.#events.applied(this.#state);
    this.#waiter?.stored(error);
  }
}

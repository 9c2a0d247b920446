/**
 * The leader's in-memory state: the ballots it has won, each slot's pending rows, and the keys whose latest
 * version it knows. See "State" in docs/internals/consensus.md.
 *
 * Nothing here is durable. After a restart, the next prepare phase recovers the pending rows from the
 * acceptors.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { Ballot } from '../../paxos/ballot.ts';
import { type ConsensusRecord, isLent, type RecordId } from '../../replica/consensus-record.ts';
import { type FlushMark, isLaterFlush, NO_FLUSHES } from '../../replica/flush-marks.ts';
import { NO_ROWS, overlaid, type RecordRow, rowIn } from '../../replica/record-rows.ts';
import { databaseOf } from '../../ring/databases.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import {
  compareTimestamps,
  type Row,
  rowTimestamp,
  TIMESTAMP_BYTES,
  type Timestamp,
} from '../../rows/row.ts';
import type { WriteProgress } from '../api/api.ts';
import type { PendingRows } from '../shared/collections.ts';
import type { NodeContext } from '../shared/context.ts';
import { withoutReplies } from './receipts.ts';

const noBytes = new Uint8Array(0);

/** The capacity of `LatestVersions`, in keys, across all slots. */
const latestVersionsMax = 131_072;

/** A key's stored row and its timestamp. For an absent key, the timestamp is the flush mark. */
export interface StoredVersion {
  readonly row: Row | undefined;
  readonly timestamp: Timestamp;
}

export function isSameVersion(one: StoredVersion, other: StoredVersion): boolean {
  if (one.row === undefined || other.row === undefined) return one.row === other.row;
  return compareTimestamps(one.timestamp, other.timestamp) === 0;
}

/**
 * A bounded cache of the latest timestamp of each key that a leader has read from a quorum or written. No
 * other node commits to the slot during a ballot, so these keys need no validation (step 4 of the write
 * path).
 */
export class LatestVersions {
  /** Two generations approximate LRU: when `#recent` reaches half the capacity, it replaces `#old`. */
  #recent: Map<RowKey, LatestVersion> = new Map();
  #old: Map<RowKey, LatestVersion> = new Map();

  /**
   * Returns the key's latest version, or undefined if it was evicted or recorded in another tenure.
   * @param tenure identifies a period in which only this leader commits to the key's slot
   */
  get(rowKey: RowKey, tenure: object): StoredVersion | undefined {
    const known = this.#recent.get(rowKey) ?? this.#old.get(rowKey);
    return known?.tenure === tenure ? known : undefined;
  }

  set(rowKey: RowKey, tenure: object, { row, timestamp }: StoredVersion): void {
    let known = this.#recent.get(rowKey);
    if (known === undefined) {
      if (2 * this.#recent.size >= latestVersionsMax) [this.#old, this.#recent] = [this.#recent, new Map()];
      known = { tenure, row: undefined, timestamp: new Uint8Array(TIMESTAMP_BYTES) };
      this.#recent.set(rowKey, known);
    }
    known.tenure = tenure;
    // Record only that the row exists, since it may be large.
    known.row = row && noBytes;
    known.timestamp.set(timestamp);
  }
}

/** Updated in place: fresh entries would live just long enough for the garbage collector to copy them. */
interface LatestVersion {
  tenure: object;
  row: Row | undefined;
  readonly timestamp: Timestamp;
}

/** The result of a successful prepare phase: this node leads every slot of the group. */
export interface PreparedBallot {
  readonly ballot: Ballot;
  /** The latest epoch in which the ballot holds. See `SlotConsensus.topologyChanged`. */
  epoch: number;
  /** Monotonic milliseconds. */
  readonly preparedAt: number;
  /** `SlotConsensus.fence` as raised for this ballot. */
  readonly fence: number;
  /** The highest record that the promises reported for each slot. It may or may not have been committed. */
  readonly recovered: ReadonlyMap<number, ConsensusRecord>;
  /**
   * True if this node's clock has passed every timestamp in the promises, so that a write need not read the
   * row it replaces (step 3).
   */
  readonly allowsBlindWrites: boolean;
  /**
   * True if an acceptor has promised a higher ballot and rejects this one's records. The next batch prepares
   * again.
   */
  isContested: boolean;
}

export type LeadershipDone = (error: CodedError | undefined, leadership: Leadership | undefined) => void;

/** `retry` means that the new rows were not committed and never will be. */
export type ProposeDone = (error: CodedError | 'retry' | undefined, progress?: WriteProgress) => void;

/** What a batch contributes to a record: its new rows, all receipts to be kept, and the loan number. */
export type RecordContent = Pick<ConsensusRecord, 'rows' | 'receipts' | 'loan'>;

/** The leader's state for one slot under one ballot. */
export class Leadership implements PendingRows {
  readonly slot: number;
  readonly prepared: PreparedBallot;
  readonly ballot: Ballot;
  /** The number of the latest proposed record. */
  number = 0;
  /** Rows that a write quorum may not have applied yet. The next record must carry them (invariant 3). */
  pending: readonly RecordRow[];
  /** The flush marks that apply to the pending rows and the next record. See `ConsensusRecord.flushes`. */
  flushes: readonly FlushMark[];
  /** The receipts of the latest record. The next one must carry those that may still be needed. */
  receipts: ByteString;
  /** Attempts that were sent before `SlotConsensus.fence` had this value are returned. */
  fence: number;
  /** The loan number of the latest record. */
  loan: number;
  /** For the wide leader, the slots that it has borrowed under this ballot. Each value is a tenure. */
  borrowed: ReadonlyMap<number, object> | undefined = undefined;
  /** The number of its latest transfer of pieces. */
  transferCount = 0;
  /**
   * Set while a committed large record is being applied: the batches that wait for that. Their records would otherwise carry
   * its rows again.
   */
  awaitingApply: (() => void)[] | undefined = undefined;
  /** The tenure since the slot's latest loan. See `LatestVersions.get`. */
  #tenure: object = {};
  /** The state before the latest record, for `withdraw`. */
  #previousLoan = 0;
  #previousPending: readonly RecordRow[] = NO_ROWS;
  #previousReceipts: ByteString = '';
  /** True once a batch has accessed a linearizable key. Only those can use `LatestVersions`. */
  cachesVersions = false;
  /**
   * True if acceptors may hold an uncommitted record. The next batch then commits a record, even without
   * new writes, so that a write that a read did not see cannot appear later (invariant 5).
   */
  needsRecord = true;
  readonly #latestVersions: LatestVersions;
  /** The number of the latest committed record of this ballot; 0 if there is none. */
  committedNumber = 0;

  constructor(prepared: PreparedBallot, slot: number, known: LatestVersions) {
    this.#latestVersions = known;
    this.prepared = prepared;
    this.slot = slot;
    this.ballot = prepared.ballot;
    const found = prepared.recovered.get(slot);
    this.pending = found?.rows ?? NO_ROWS;
    this.flushes = found?.flushes ?? NO_FLUSHES;
    this.receipts = found?.receipts ?? '';
    this.fence = prepared.fence;
    this.loan = found?.loan ?? 0;
  }

  get epoch(): number {
    return this.prepared.epoch;
  }

  /** False once the slot has been lent: the wide leader may have used timestamps that no promise reported. */
  get allowsBlindWrites(): boolean {
    return this.prepared.allowsBlindWrites && this.loan === 0;
  }

  pendingRow(rowKey: RowKey): Row | undefined {
    return rowIn(this.pending, rowKey);
  }

  get lastCommitted(): RecordId | undefined {
    return this.committedNumber === 0 ? undefined : { ballot: this.ballot, number: this.committedNumber };
  }

  /**
   * Adopts the slot's current flush marks. Recovered rows that predate a flush are dropped: they were either
   * flushed or never committed. After a new mark, the next batch commits a record, so that a majority knows
   * the mark before a client sees a key missing.
   */
  adoptFlushes(flushes: readonly FlushMark[]): void {
    if (flushes === this.flushes) return;
    this.needsRecord ||= flushes.some((mark) => isLaterFlush(mark, this.flushes));
    this.flushes = flushes;
    const found = this.prepared.recovered.get(this.slot);
    if (found === undefined || this.committedNumber > 0) return;
    const pending = this.#withoutFlushed(this.pending, found);
    // A request whose rows were dropped may have read values that were already flushed.
    if (pending.length < this.pending.length) this.receipts = withoutReplies(this.receipts);
    this.pending = pending;
  }

  /** Builds the next record: the pending rows, overlaid with the rows that the batch wrote. */
  nextRecord({ rows: written, receipts, loan }: RecordContent): ConsensusRecord {
    if (isLent(this.loan)) this.#tenure = {};
    this.#previousLoan = this.loan;
    this.loan = loan;
    this.#previousPending = this.pending;
    const rows = this.pending.length === 0 ? written : overlaid(this.pending, written);
    this.pending = rows;
    this.#previousReceipts = this.receipts;
    this.receipts = receipts;
    this.needsRecord = true;
    this.number++;
    return {
      ballot: this.ballot,
      number: this.number,
      flushes: this.flushes,
      rows,
      receipts,
      loan,
    };
  }

  /** Abandons the latest record. Some acceptors may hold it, so another record must supersede it. */
  withdraw({ number }: RecordId): void {
    if (number !== this.number) return;
    this.pending = this.#previousPending;
    this.receipts = this.#previousReceipts;
    this.loan = this.#previousLoan;
  }

  /** Returns `rows` without those of databases that were flushed after the record was built. */
  #withoutFlushed(rows: readonly RecordRow[], { flushes }: ConsensusRecord): readonly RecordRow[] {
    const flushedDatabases = this.flushes
      .filter((mark) => isLaterFlush(mark, flushes))
      .map(({ database }) => database);
    return rows.filter(({ rowKey }) => !flushedDatabases.includes(databaseOf(rowKey, 2)));
  }

  /**
   * Returns the latest version of a key, for comparison only; undefined if it is not cached for this
   * leadership.
   */
  latestVersionOf(rowKey: RowKey): StoredVersion | undefined {
    const tenure = this.#tenureOf(rowKey);
    return tenure && this.#latestVersions.get(rowKey, tenure);
  }

  /** Returns undefined while another leader may commit to the key's slot. */
  #tenureOf(rowKey: RowKey): object | undefined {
    const slot = rowKeySlot(rowKey);
    if (slot !== this.slot) return this.borrowed?.get(slot);
    if (this.loan === 0 || databaseOf(rowKey, 2) !== 0) return this;
    return isLent(this.loan) ? undefined : this.#tenure;
  }

  #remember(rowKey: RowKey, version: StoredVersion): void {
    const tenure = this.#tenureOf(rowKey);
    if (tenure !== undefined) this.#latestVersions.set(rowKey, tenure, version);
  }

  /** Records the version of a key that a read quorum returned under this ballot. */
  onQuorumRead(rowKey: RowKey, version: StoredVersion): void {
    if (this.cachesVersions) this.#remember(rowKey, version);
  }

  /** Records that a write quorum has accepted the record (step 6). Its rows stay pending until applied. */
  onCommitted({ number, rows }: ConsensusRecord): void {
    if (this.cachesVersions)
      for (const { rowKey, row } of rows) this.#remember(rowKey, { row, timestamp: rowTimestamp(row) });
    this.committedNumber = number;
    if (number !== this.number) return;
    this.needsRecord = false;
    this.#previousPending = NO_ROWS;
    this.#previousReceipts = '';
  }

  /**
   * Removes from the pending rows those that a write quorum has applied. Rows written by a later record stay
   * pending.
   */
  onApplied({ rows }: Pick<ConsensusRecord, 'rows'>): void {
    this.pending = this.pending === rows ? NO_ROWS : withoutApplied(this.pending, rows);
  }
}

function withoutApplied(pending: readonly RecordRow[], applied: readonly RecordRow[]): readonly RecordRow[] {
  const left = pending.filter(({ rowKey, row }) => rowIn(applied, rowKey) !== row);
  return left.length === 0 ? NO_ROWS : left;
}

/**
 * Returns true if this node may vote for the slot: it is a replica, and is not still recovering data that it
 * may have lost.
 */
export function mayVote({ plans, readiness }: NodeContext, slot: number): boolean {
  return plans.of(slot).selfIsTarget && readiness.mayServeRead(slot, true);
}

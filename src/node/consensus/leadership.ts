/**
 * What a node knows of a slot that it leads: which ballot it holds, and what may not lie among the rows of a majority yet.
 * It is forgotten at a restart; the next ballot finds it again.
 */

import type { CodedError } from '../../base/errors.ts';
import { type Ballot, compareBallots } from '../../paxos/ballot.ts';
import { type FlushMark, isLaterFlush, NO_FLUSHES } from '../../replica/flush-marks.ts';
import { type Fate, fateOf, type RecordId, type RedoRecord } from '../../replica/redo-records.ts';
import { databaseOf } from '../../ring/databases.ts';
import type { RowKey } from '../../rows/key.ts';
import { compareStamps, type Row, rowStamp, STAMP_BYTES, type Stamp } from '../../rows/row.ts';
import type { NodeContext } from '../shared/context.ts';

const noBytes = new Uint8Array(0);
const noRows: ReadonlyMap<RowKey, Row> = new Map();
const noRecords: readonly RecordId[] = [];

/** What the first record of a slot builds upon: it comes before all others. */
const origin: RecordId = { ballot: { round: 1, node: '', draw: 0 }, number: 0 };
/** Records name so many that they build upon, and only for so long after their ballot was won, milliseconds. */
const ancestorsMax = 8;
const ancestorsMs = 10_000;

/** So many keys of all slots together are remembered to be known. */
const knownMax = 131_072;

/** What is held of a key; without a row the stamp is that of the last flush. */
export interface Held {
  readonly row: Row | undefined;
  readonly stamp: Stamp;
}

export function isSame(one: Held, other: Held): boolean {
  if (one.row === undefined || other.row === undefined) return one.row === other.row;
  return compareStamps(one.stamp, other.stamp) === 0;
}

/**
 * The rows that are known to be the newest, by their stamps: while a node leads a slot nobody else decides anything, so what it read or
 * wrote last of a key is the newest.
 */
export class KnownRows {
  /** When the young ones are half of all there may be, the old ones are forgotten. */
  #young: Map<RowKey, Known> = new Map();
  #old: Map<RowKey, Known> = new Map();

  /** Undefined if it was not this lead that learned it, or if it is forgotten. */
  of(rowKey: RowKey, lead: Lead): Held | undefined {
    const known = this.#young.get(rowKey) ?? this.#old.get(rowKey);
    return known?.lead === lead ? known : undefined;
  }

  learn(rowKey: RowKey, lead: Lead, { row, stamp }: Held): void {
    let known = this.#young.get(rowKey);
    if (known === undefined) {
      if (2 * this.#young.size >= knownMax) [this.#old, this.#young] = [this.#young, new Map()];
      known = { lead, row: undefined, stamp: new Uint8Array(STAMP_BYTES) };
      this.#young.set(rowKey, known);
    }
    known.lead = lead;
    // Not the row itself, which may be large.
    known.row = row && noBytes;
    known.stamp.set(stamp);
  }
}

/** Written over in place: new ones would live just long enough for the garbage collector to copy them. */
interface Known {
  lead: Lead;
  row: Row | undefined;
  readonly stamp: Stamp;
}

/** A ballot that this node has won: it leads the slots that were promised together. */
export interface WonBallot {
  readonly ballot: Ballot;
  readonly epoch: number;
  /** Monotonic milliseconds. */
  readonly wonAt: number;
  /** The latest record of each slot that a majority knew of then: it may be decided, or come to nothing. */
  readonly found: ReadonlyMap<number, RedoRecord>;
  /** What this node writes is stamped above all that was decided before: it need not look at a row to write over it. */
  readonly isAbove: boolean;
  /** An owner promised a slot to a higher ballot, and takes no records of this one: the next round asks for another. */
  isContested: boolean;
  /** Those of its slots that had a round, by their place in the group. */
  readonly leads: (Lead | undefined)[];
}

/** @param fate in place of a lead: what became of the record that was asked about */
export type LeadDone = (error: CodedError | undefined, lead: Lead | undefined, fate?: Fate) => void;

export class Lead {
  readonly slot: number;
  readonly won: WonBallot;
  readonly ballot: Ballot;
  readonly epoch: number;
  /** Of the latest record. */
  number = 0;
  /** Rows that the next record has to carry. */
  pending: ReadonlyMap<RowKey, Row>;
  /** See `RedoRecord.flushes`: of what is pending, and of the next record. */
  flushes: readonly FlushMark[];
  /** See `RedoRecord.ancestors`. */
  readonly #ancestors: readonly RecordId[];
  /** What was pending before the latest record. */
  #carried: ReadonlyMap<RowKey, Row> = noRows;
  /**
   * Something may be undecided: the next round writes, if only an empty record. So what a read does not show will not
   * appear later.
   */
  isOpen = true;
  readonly #known: KnownRows;
  /** The number of the latest record that was decided; 0 for none. */
  decided = 0;

  constructor(won: WonBallot, slot: number, known: KnownRows) {
    this.#known = known;
    this.won = won;
    this.epoch = won.epoch;
    this.slot = slot;
    this.ballot = won.ballot;
    const found = won.found.get(slot);
    this.pending = found?.rows ?? noRows;
    this.flushes = found?.flushes ?? NO_FLUSHES;
    const last = found === undefined ? origin : { ballot: found.ballot, number: found.number };
    this.#ancestors = [last, ...(found?.ancestors ?? noRecords)].slice(0, ancestorsMax);
  }

  /**
   * Goes by these flushes from now on. What was found and is older than one that was answered is dead by it, or was never decided.
   * The next round writes, so that a majority knows of them before it shows that a key is gone.
   */
  goBy(flushes: readonly FlushMark[]): void {
    if (flushes === this.flushes) return;
    this.isOpen ||= flushes.some((mark) => isLaterFlush(mark, this.flushes));
    this.flushes = flushes;
    const found = this.won.found.get(this.slot);
    if (found !== undefined && this.decided === 0) this.pending = this.#unflushed(this.pending, found);
  }

  /** The record of the next round: what it writes, over what is pending. */
  next(written: ReadonlyMap<RowKey, Row>, now: number): RedoRecord {
    this.#carried = this.pending;
    const rows = this.pending.size === 0 ? written : new Map([...this.pending, ...written]);
    this.pending = rows;
    this.isOpen = true;
    this.number++;
    const ancestors = now - this.won.wonAt < ancestorsMs ? this.#ancestors : noRecords;
    return { ballot: this.ballot, number: this.number, ancestors, flushes: this.flushes, rows };
  }

  /** The latest record is not to be decided. Some owners may hold it, so that another has to take its place. */
  withdraw({ number }: RecordId): void {
    if (number === this.number) this.pending = this.#carried;
  }

  /** What became of a record that this node wrote for the slot under an earlier ballot, and did not decide; see `fateOf`. */
  fateOf(record: RedoRecord): Fate | undefined {
    const { ballot, decided: number } = this;
    const fate = number === 0 ? undefined : fateOf(record, { ballot, number }, this.#ancestors);
    if (fate !== 'decided' || !this.flushes.some((mark) => isLaterFlush(mark, record.flushes))) return fate;
    // It is void only if this lead dropped all of it: one in between may have decided it before.
    const isFound = compareBallots(this.#ancestors[0]!.ballot, record.ballot) === 0;
    return isFound && this.#unflushed(record.rows, record).size === 0 ? 'void' : undefined;
  }

  /** Without the rows of databases that were flushed since a record was made. */
  #unflushed(rows: ReadonlyMap<RowKey, Row>, { flushes }: RedoRecord): ReadonlyMap<RowKey, Row> {
    const emptied = this.flushes
      .filter((mark) => isLaterFlush(mark, flushes))
      .map(({ database }) => database);
    return new Map([...rows].filter(([rowKey]) => !emptied.includes(databaseOf(rowKey, 2))));
  }

  /** The newest of a key, to be compared; undefined if this lead did not learn it, or it is forgotten. */
  newestOf(rowKey: RowKey): Held | undefined {
    return this.#known.of(rowKey, this);
  }

  /** A quorum told the newest of a key since this lead was won. */
  wasRead(rowKey: RowKey, held: Held): void {
    this.#known.learn(rowKey, this, held);
  }

  wasDecided({ number, rows }: RedoRecord): void {
    for (const [rowKey, row] of rows) this.#known.learn(rowKey, this, { row, stamp: rowStamp(row) });
    this.decided = number;
    if (number !== this.number) return;
    this.isOpen = false;
    this.#carried = noRows;
  }

  /** The rows of a record lie among those of a majority. A later one may be under way; what that wrote stays pending. */
  wasApplied({ rows }: RedoRecord): void {
    const { pending } = this;
    const left =
      pending === rows ? noRows : new Map([...pending].filter(([key, row]) => rows.get(key) !== row));
    this.pending = left.size === 0 ? noRows : left;
  }
}

/** The word of a replica that may have forgotten something is no word; nor is that of one that owns the slot no more. */
export function mayVote({ plans, readiness }: NodeContext, slot: number): boolean {
  return plans.of(slot).selfIsTarget && readiness.mayAnswer(slot, true);
}

/**
 * Redo records: what this replica promised and took of the strict writes of each slot.
 *
 * Strict writes of a slot are decided one record after the other, by ballots (Multi-Paxos: Lamport 2001). A record holds
 * the rows of one round, and those of the round before that may not lie among the rows of a majority yet. So the latest one is all that has to
 * be kept, and whoever leads the slot next finds in it, or among the rows of a majority, everything that was decided.
 *
 * Rows of a record become visible (`apply`) only when it is known to be decided: what may yet come to nothing is in no
 * replica's rows, and repair, hints and moves never carry it. See docs/internals/consensus.md.
 */

import { ByteReader, type ByteString, ByteWriter, briefWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { sealed, sealedInPlace, unsealedBody } from '../base/sealed-note.ts';
import { Slab } from '../base/slab.ts';
import { type Ballot, compareBallots, isBelow, readBallot, writeBallot } from '../paxos/ballot.ts';
import type { Storage } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { META_PREFIX, type RowKey, rowKeySlot } from '../rows/key.ts';
import { type Row, rowTime } from '../rows/row.ts';
import { AllStored } from './all-stored.ts';
import { CalmRecords, type RecordId } from './calm-records.ts';
import { type FlushMark, NO_FLUSHES, readFlushMarks, writeFlushMarks } from './flush-marks.ts';
import { NotedMap } from './noted-map.ts';
import type { Replica } from './replica.ts';
import type { StoredWaiter } from './write-batch.ts';

export type { RecordId };

export interface RedoRecord extends RecordId {
  /**
   * The records that it builds upon: the last one of each ballot before its own, the latest first. None in records that a ballot
   * writes long after it was won: nobody asks any more what came before.
   */
  readonly ancestors: readonly RecordId[];
  /** The flushes of its slot that its leader knew of: its rows are made of what these left. None once it has no rows to keep. */
  readonly flushes: readonly FlushMark[];
  /** None once they are known to lie among the rows of a majority. */
  readonly rows: ReadonlyMap<RowKey, Row>;
}

/** Of a slot that is not calm (`calm-records.ts`). */
interface SlotState {
  readonly record: RedoRecord;
  /** The latest that is known to be decided: this one, or one before it. Forgotten at a restart. */
  decided: RecordId | undefined;
  /** The rows of the record are among ours. Forgotten at a restart. */
  isApplied: boolean;
  /** Durably so. */
  isMerged: boolean;
  /** They lie among those of a majority. */
  isClear: boolean;
  /** When the record was taken, monotonic milliseconds; 0 for one from before the start. */
  readonly takenAt: number;
}

/** What became of a record: it was decided, or will never be. */
export type Fate = 'decided' | 'void';

/**
 * What became of a record, by a later one that is decided: what was decided before that, it builds upon. Undefined where it does not
 * reach so far back, and for records after it.
 */
export function fateOf(id: RecordId, decided: RecordId, ancestors: readonly RecordId[]): Fate | undefined {
  if (compareBallots(id.ballot, decided.ballot) === 0)
    return id.number <= decided.number ? 'decided' : undefined;
  if (!isBelow(id.ballot, decided.ballot)) return undefined;
  const last = ancestors.find(({ ballot }) => isBelow(ballot, decided.ballot) && !isBelow(id.ballot, ballot));
  if (last === undefined) return undefined;
  return compareBallots(last.ballot, id.ballot) === 0 && id.number <= last.number ? 'decided' : 'void';
}

/** What becomes of a record that a replica is sent: `outbid` by a higher ballot; `late`, a newer one is here. */
export type RecordVerdict = 'taken' | 'outbid' | 'late';

/** What begins the notes of records in storage; the slot follows. */
export const REDO_PREFIX: ByteString = `${META_PREFIX}record`;
/** The same for promises; the group follows. */
const promisePrefix: ByteString = `${META_PREFIX}promise`;
/** For rows of records that were read: all are dropped within seconds. */
const slab = new Slab();
const notesPerPage = 1000;
const noRows: ReadonlyMap<RowKey, Row> = new Map();
const noRecords: readonly RecordId[] = [];

/** Negative, zero or positive as `a` is before, equal to or after `b`; every record is after none. */
export function compareRecords(a: RecordId | undefined, b: RecordId | undefined): number {
  if (a === undefined || b === undefined) return (a === undefined ? 0 : 1) - (b === undefined ? 0 : 1);
  return compareBallots(a.ballot, b.ballot) || a.number - b.number;
}

export function writeRecordId(writer: ByteWriter, { ballot, number }: RecordId): void {
  writeBallot(writer, ballot);
  writer.u32(number);
}

export function readRecordId(reader: ByteReader): RecordId {
  return { ballot: readBallot(reader), number: reader.u32() };
}

export function writeRecord(writer: ByteWriter, record: RedoRecord): void {
  writeRecordId(writer, record);
  writer.u8(record.ancestors.length);
  for (const ancestor of record.ancestors) writeRecordId(writer, ancestor);
  writeFlushMarks(writer, record.flushes);
  writer.u32(record.rows.size);
  for (const [rowKey, row] of record.rows) {
    writer.text(rowKey);
    writer.blob(row);
  }
}

export function readRecord(reader: ByteReader): RedoRecord {
  const { ballot, number } = readRecordId(reader);
  const ancestors: RecordId[] = [];
  for (let left = reader.u8(); left > 0; left--) ancestors.push(readRecordId(reader));
  const flushes = readFlushMarks(reader);
  const rows: Map<RowKey, Row> = new Map();
  for (let left = reader.u32(); left > 0; left--) {
    const rowKey = reader.text();
    rows.set(rowKey, slab.copy(reader.blob()));
  }
  return { ballot, number, ancestors: ancestors.length === 0 ? noRecords : ancestors, flushes, rows };
}

function noteName(prefix: ByteString, key: number): ByteString {
  return `${prefix}${String.fromCharCode(key >> 8, key & 0xff)}`;
}

/** So many slots, of one partition, are promised together: few enough for their records to go into one message. */
const groupSlotsMax = 16;

/** So long after a write all owners have its rows, and need not keep the record, unless something is amiss; milliseconds. */
const writeMsMax = 1000;

/** A stale note is written anew when no record took its place for so long, milliseconds: each one that a restart finds is a record to finish. */
const staleMsMax = 200;

export class RedoRecords {
  readonly #replica: Replica;
  readonly #now: () => number;
  readonly #states: NotedMap<SlotState>;
  /** What holds for a slot that has no state. */
  readonly #calm: CalmRecords = new CalmRecords();
  /** Nothing is taken from a ballot below that of the group. */
  readonly #promises: NotedMap<Ballot>;
  /** So many slots are promised together. */
  readonly groupSlots: number;
  /** Whether an earlier run left any record. */
  wereTaken = false;

  /** @param now monotonic milliseconds */
  constructor(replica: Replica, now: () => number) {
    this.#replica = replica;
    this.#now = now;
    const { notes, horizons } = replica;
    const { slotFirst, slotEnd } = horizons.slotsOf(0);
    this.groupSlots = Math.min(groupSlotsMax, slotEnd - slotFirst);
    this.#states = new NotedMap({
      notes,
      nameOf: (slot) => noteName(REDO_PREFIX, slot),
      encode: ({ record }) => encodeRecord(record),
      // Rows that were merged since may be lost with what came after it.
      returned: (state) => {
        state.isApplied = state.isMerged = state.record.rows.size === 0;
      },
    });
    this.#promises = new NotedMap({
      notes,
      nameOf: (group) => noteName(promisePrefix, group),
      encode: encodePromise,
    });
  }

  /** Reads all notes back, page by page. */
  load(storage: Storage, done: NotesLoaded): void {
    const loadPromise = (group: number, ballot: Ballot): void => this.#promises.load(group, ballot);
    const loadRecord = (slot: number, record: RedoRecord): void => {
      this.wereTaken = true;
      // One that was taken since is newer.
      if (this.#latest(slot) !== undefined) return;
      this.#states.load(slot, stateOf(record, undefined, 0));
      this.#calmDown(slot);
    };
    loadNotes(storage, promisePrefix, decodePromise, loadPromise, (arePromisesRead, promisesDamaged) => {
      loadNotes(storage, REDO_PREFIX, decodeRecord, loadRecord, (areRecordsRead, recordsDamaged) => {
        done(arePromisesRead && areRecordsRead, [...promisesDamaged, ...recordsDamaged]);
      });
    });
  }

  /** The number of the group that a slot is promised with. */
  groupOf(slot: number): number {
    return Math.floor(slot / this.groupSlots);
  }

  /** The ballot that a slot is promised to; undefined if it never was. */
  promised(slot: number): Ballot | undefined {
    const promised = this.#promises.get(this.groupOf(slot));
    const taken = this.#latest(slot)?.ballot;
    return taken === undefined || isBelow(taken, promised) ? promised : taken;
  }

  /** The highest ballot that any of the slots is promised to that are promised with this one. */
  highestPromised(slot: number): Ballot | undefined {
    let highest = this.#promises.get(this.groupOf(slot));
    for (const { ballot } of this.recordsWith(slot).values()) if (!isBelow(ballot, highest)) highest = ballot;
    return highest;
  }

  record(slot: number): RedoRecord | undefined {
    const state = this.#states.get(slot);
    const calm = this.#calm.get(slot);
    if (state !== undefined || calm === undefined) return state?.record;
    const { ballot, number, ancestors } = calm;
    return { ballot, number, ancestors, flushes: NO_FLUSHES, rows: noRows };
  }

  /** Which one `record` is, to be looked at at once. */
  #latest(slot: number): RecordId | undefined {
    return this.#states.get(slot)?.record ?? this.#calm.get(slot);
  }

  /** The latest record of a slot that is known to be decided. */
  #decided(slot: number): RecordId | undefined {
    const state = this.#states.get(slot);
    if (state !== undefined) return state.decided;
    const calm = this.#calm.get(slot);
    return calm?.isDecided ? { ballot: calm.ballot, number: calm.number } : undefined;
  }

  /** What became of a record that was written for a slot, as far as this replica knows; see `fateOf`. */
  fateOf(slot: number, id: RecordId): Fate | undefined {
    const decided = this.#decided(slot);
    return decided && fateOf(id, decided, this.record(slot)!.ancestors);
  }

  /** The records of the slots that are promised with this one, by slot. */
  recordsWith(slot: number): ReadonlyMap<number, RedoRecord> {
    const records: Map<number, RedoRecord> = new Map();
    const first = this.groupOf(slot) * this.groupSlots;
    for (let one = first; one < first + this.groupSlots; one++) {
      const record = this.record(one);
      if (record !== undefined) records.set(one, record);
    }
    return records;
  }

  /** Forgets the slots that this node does not own any more. */
  keepOnly(isOwned: (slot: number) => boolean): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++)
      if (this.#latest(slot) !== undefined && !isOwned(slot)) this.forget(slot);
    for (const group of [...this.#promises.keys()])
      if (!isOwned(group * this.groupSlots)) this.#promises.delete(group);
  }

  /** Whether a write of the key may be decided that is not among our rows yet: a strict read is not to miss it. */
  isOpen(rowKey: RowKey): boolean {
    if (this.#states.size === 0) return false;
    const state = this.#states.get(rowKeySlot(rowKey));
    return state !== undefined && !state.isApplied && state.record.rows.has(rowKey);
  }

  /** Whether a record of the slot keeps rows: they may not lie among those of a majority yet. */
  keepsRows(slot: number): boolean {
    return (this.#states.get(slot)?.record.rows.size ?? 0) > 0;
  }

  /** Whether some record has kept rows for longer than writes take: another owner may lack them. */
  get areOpen(): boolean {
    return this.unfinished(this.#now() - writeMsMax).length > 0;
  }

  /**
   * Time of the oldest row that is in a record of one of the slots, and perhaps in nobody's rows; Infinity for none. A stale note counts: after
   * a restart it is such a record again.
   */
  oldestOpenTime(slotFirst: number, slotEnd: number): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (let slot = slotFirst; slot < slotEnd; slot++) {
      oldest = Math.min(oldest, this.#calm.staleTime(slot));
      const state = this.#states.get(slot);
      if (state !== undefined) oldest = Math.min(oldest, oldestTime(state.record));
    }
    return oldest;
  }

  /** A key of each slot whose record has waited since before `takenBefore` for somebody to finish it. */
  unfinished(takenBefore: number): readonly RowKey[] {
    const keys: RowKey[] = [];
    for (const slot of this.#states.keys()) {
      const { record, takenAt } = this.#states.get(slot)!;
      const { value: rowKey } = record.rows.keys().next();
      if (rowKey !== undefined && takenAt < takenBefore) keys.push(rowKey);
    }
    return keys;
  }

  /**
   * Promises a slot, and all that are promised with it, to a ballot. `waiter` is told when that is durable.
   * @returns false if it is promised to a higher one
   */
  promise(slot: number, ballot: Ballot, waiter: StoredWaiter): boolean {
    if (isBelow(ballot, this.highestPromised(slot))) return false;
    this.#promises.set(this.groupOf(slot), ballot, (error) => waiter.stored(error));
    return true;
  }

  /**
   * Takes a record in the place of the one that is here. `waiter` is told when that is durable.
   * @param decided a record that is known to be decided: if it is the one that is here, its rows are applied
   */
  take(slot: number, record: RedoRecord, decided: RecordId | undefined, waiter: StoredWaiter): RecordVerdict {
    if (isBelow(record.ballot, this.promised(slot))) return 'outbid';
    const order = compareRecords(record, this.#latest(slot));
    if (order < 0) return 'late';
    if (order === 0) {
      this.#states.whenDurable(slot, waiter);
      return 'taken';
    }
    if (decided !== undefined) this.apply(slot, decided, undefined);
    const taken = stateOf(record, this.#decided(slot), this.#now());
    this.#keep(slot, taken, waiter);
    return 'taken';
  }

  /**
   * A record is decided: its rows are merged into ours. `waiter` is told when they are durable.
   * @returns false if that is not the record that is here
   */
  apply(slot: number, id: RecordId, waiter: StoredWaiter | undefined): boolean {
    if (compareRecords(this.#latest(slot), id) !== 0) return false;
    const state = this.#states.get(slot);
    if (state === undefined) {
      this.#calm.get(slot)!.isDecided = true;
      waiter?.stored(undefined);
      return true;
    }
    const { record } = state;
    state.decided = { ballot: record.ballot, number: record.number };
    state.isApplied = true;
    const stored = (error: CodedError | undefined): void => {
      // What could not be stored is not there after all.
      state.isApplied = state.isMerged = error === undefined;
      this.#calmDown(slot);
      waiter?.stored(error);
    };
    const merged = new AllStored(record.rows.size, { stored });
    for (const [rowKey, row] of record.rows) this.#replica.merge(rowKey, row, merged, 'sync');
    return true;
  }

  /** The rows of a decided record lie among those of a majority: it need not keep them. */
  clear(slot: number, id: RecordId): void {
    const state = this.#states.get(slot);
    if (state === undefined || compareRecords(state.record, id) !== 0) return;
    state.isClear = true;
    if (state.isApplied) this.#calmDown(slot);
    else this.apply(slot, id, undefined);
  }

  /** Lets go of the state of a slot, once its record is durable and has no rows that need be kept. */
  #calmDown(slot: number): void {
    const state = this.#states.get(slot);
    if (state === undefined || !state.isClear || !state.isMerged) return;
    const { record, decided } = state;
    const isDecided = compareRecords(record, decided) === 0;
    // That one before it is decided is not to be forgotten.
    if (!isDecided && decided !== undefined) return;
    if (!this.#states.release(slot)) return;
    // One object for the slots of a group: it is looked at for each write, and is then likelier to be in the processor's cache.
    const promised = this.#promises.get(this.groupOf(slot));
    const isPromised = promised !== undefined && compareBallots(promised, record.ballot) === 0;
    this.#calm.set(slot, isPromised ? promised : record.ballot, record.number, record.ancestors, isDecided);
    if (record.rows.size > 0) this.#calm.stale(slot, oldestTime(record), this.#now());
  }

  /** Writes the stale notes of slots that stayed calm anew, without rows. To be called every now and then. */
  renewNotes(): void {
    const now = this.#now();
    for (const slot of this.#calm.takeStale(now - staleMsMax)) {
      const time = this.#calm.staleTime(slot);
      const stored = (error: CodedError | undefined): void => {
        if (error === undefined) this.#calm.noted(slot);
        else if (this.#calm.get(slot) !== undefined) this.#calm.stale(slot, time, now);
      };
      // The note of a later record is on its way, and may not arrive.
      if (this.#states.get(slot) !== undefined) this.#calm.stale(slot, time, now);
      else {
        const note = encodeRecord(this.record(slot)!);
        const refusal = this.#replica.notes.lay(noteName(REDO_PREFIX, slot), note, { stored });
        if (refusal !== undefined) stored(refusal);
      }
    }
  }

  /** Takes over what another replica promised and took, as far as it is later: after a loss, and for a slot that moved here. */
  adopt(slot: number, promised: Ballot, record: RedoRecord | undefined, waiter: StoredWaiter): void {
    const group = this.groupOf(slot);
    const both = new AllStored(2, waiter);
    const own = this.#promises.get(group);
    if (own !== undefined && !isBelow(own, promised)) this.#promises.whenDurable(group, both);
    else this.#promises.set(group, promised, (error) => both.stored(error));
    if (record === undefined || compareRecords(record, this.#latest(slot)) <= 0)
      this.#states.whenDurable(slot, both);
    else this.#keep(slot, stateOf(record, undefined, 0), both);
  }

  /** This node is no owner of the slot any more. */
  forget(slot: number): void {
    this.#states.delete(slot);
    this.#calm.delete(slot);
  }

  #keep(slot: number, state: SlotState, waiter: StoredWaiter): void {
    this.#states.set(slot, state, (error, later) => {
      if (error === undefined) this.#calm.noted(slot);
      this.#calmDown(slot);
      // What was laid since may hold the record all the same.
      const isBuiltUpon = error !== undefined && later?.record === state.record;
      waiter.stored(isBuiltUpon ? new CodedError(error.code, 'unknown', error.message) : error);
    });
  }
}

function stateOf(record: RedoRecord, decided: RecordId | undefined, takenAt: number): SlotState {
  const isEmpty = record.rows.size === 0;
  return { record, decided, isApplied: isEmpty, isMerged: isEmpty, isClear: isEmpty, takenAt };
}

/** Of its rows; Infinity for none. */
function oldestTime({ rows }: RedoRecord): number {
  let oldest = Number.POSITIVE_INFINITY;
  for (const row of rows.values()) oldest = Math.min(oldest, rowTime(row));
  return oldest;
}

/** The rows in a note, for oracles; none if it is damaged. */
export function rowsOfNote(note: Uint8Array): ReadonlyMap<RowKey, Row> {
  return decodeRecord(note)?.rows ?? noRows;
}

function encodeRecord(record: RedoRecord): Uint8Array {
  // What the rows take is known: a writer that grows copies them over and over.
  let bytes = 160;
  for (const [rowKey, row] of record.rows) bytes += rowKey.length + row.length + 6;
  const writer = briefWriter(bytes);
  writeRecord(writer, record);
  return sealedInPlace(writer);
}

function decodeRecord(note: Uint8Array): RedoRecord | undefined {
  const body = unsealedBody(note);
  return body === undefined ? undefined : readRecord(new ByteReader(body));
}

function encodePromise(ballot: Ballot): Uint8Array {
  const writer = new ByteWriter(64);
  writeBallot(writer, ballot);
  return sealed(writer.view());
}

function decodePromise(note: Uint8Array): Ballot | undefined {
  const body = unsealedBody(note);
  return body === undefined ? undefined : readBallot(new ByteReader(body));
}

/** Told whether the storage gave all notes, and where those lie that are damaged. */
type NotesLoaded = (areRead: boolean, damaged: readonly ByteString[]) => void;

/** Reads back what was noted under a prefix. */
function loadNotes<V>(
  storage: Storage,
  prefix: ByteString,
  decode: (note: Uint8Array) => V | undefined,
  load: (key: number, value: V) => void,
  done: NotesLoaded,
): void {
  let areRead = true;
  const damaged: ByteString[] = [];
  const page = (from: ByteString): void => {
    storage.range({ from, to: `${prefix}\xff\xff`, limit: notesPerPage }, (error, entries) => {
      if (error !== undefined) areRead = false;
      for (const { key, value } of entries) {
        const at = prefix.length;
        const noted = decode(value);
        if (noted === undefined) damaged.push(key);
        else load((key.charCodeAt(at) << 8) | key.charCodeAt(at + 1), noted);
      }
      if (error === undefined && entries.length === notesPerPage) page(`${entries.at(-1)!.key}\0`);
      else done(areRead, damaged);
    });
  };
  page(prefix);
}

/**
 * Flush marks: the timestamp up to which each database has been emptied. A row at or below its database's
 * mark is dead, regardless of where it comes from or how late it arrives.
 *
 * FLUSHALL raises the marks of all databases, FLUSHDB that of one. The lowest mark is stored and sent as the
 * common mark, followed by any that exceed it.
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { sealed, unsealed, unsealedBody } from '../base/sealed-note.ts';
import type { Storage, StorageWrite } from '../ports/storage.ts';
import { DATABASE_COUNT, databaseOf, databaseSlot } from '../ring/databases.ts';
import { META_PREFIX, type RowKey } from '../rows/key.ts';
import { compareStamps, STAMP_NONE, type Stamp } from '../rows/row.ts';
import { storedNote } from './stored-bytes.ts';

const stampBytes = 20;
/** Storage keys of the lowest mark, and of the per-database marks (written only if they differ). */
const leastKey: ByteString = `${META_PREFIX}floor`;
const allKey: ByteString = `${META_PREFIX}flushes`;

export interface FlushMark {
  readonly database: number;
  readonly stamp: Stamp;
}

export const NO_FLUSHES: readonly FlushMark[] = [];

export function writeFlushMarks(writer: ByteWriter, marks: readonly FlushMark[]): void {
  writer.u8(marks.length);
  for (const { database, stamp } of marks) {
    writer.u8(database);
    writer.raw(stamp);
  }
}

/** @throws CodedError `protocol` if a database number is out of range */
export function readFlushMarks(reader: ByteReader): readonly FlushMark[] {
  const count = reader.u8();
  if (count === 0) return NO_FLUSHES;
  const marks: FlushMark[] = [];
  while (marks.length < count) {
    const database = reader.u8();
    if (database >= DATABASE_COUNT)
      throw new CodedError('protocol', 'none', `a flush of database ${database}`);
    marks.push({ database, stamp: new Uint8Array(reader.raw(stampBytes)) });
  }
  return marks;
}

/** Returns true if the mark is above the same database's mark in `others`, or `others` has none. */
export function isLaterFlush({ database, stamp }: FlushMark, others: readonly FlushMark[]): boolean {
  for (const other of others) if (other.database === database) return compareStamps(stamp, other.stamp) > 0;
  return true;
}

export class FlushMarks {
  readonly #stamps: Stamp[] = new Array(DATABASE_COUNT).fill(STAMP_NONE);
  /** The lowest mark: all databases are flushed up to here. */
  least: Stamp = STAMP_NONE;
  /** The marks above `least`; usually none. */
  above: readonly FlushMark[] = [];
  /** The number of times a mark was raised; 0 if nothing was ever flushed. */
  changes = 0;
  /** Precomputed results of `ofSlot`: for the slots of databases other than 0, and for all other slots. */
  readonly #ofSlots: Map<number, readonly FlushMark[]> = new Map();
  #ofOthers: readonly FlushMark[] = NO_FLUSHES;

  /** Returns the marks of the flushed databases that can have keys in the slot. */
  ofSlot(slot: number): readonly FlushMark[] {
    return this.changes === 0 ? NO_FLUSHES : (this.#ofSlots.get(slot) ?? this.#ofOthers);
  }

  /** Returns true if this node knows a later flush affecting the slot than `marks` contains. */
  isAbove(slot: number, marks: readonly FlushMark[]): boolean {
    const own = this.ofSlot(slot);
    return own !== marks && own.some((mark) => isLaterFlush(mark, marks));
  }

  /** Returns the mark of the row's database. */
  of(rowKey: RowKey): Stamp {
    return this.#stamps[databaseOf(rowKey, 2)]!;
  }

  /**
   * Returns true if `timestamp` would raise the mark of the database, or of any database if none is given.
   */
  isNews(stamp: Stamp, database?: number): boolean {
    return compareStamps(stamp, database === undefined ? this.least : this.#stamps[database]!) > 0;
  }

  /** Raises the mark of one database, or of all. Returns false if nothing changed. */
  raise(stamp: Stamp, database?: number): boolean {
    if (!this.isNews(stamp, database)) return false;
    const own = new Uint8Array(stamp);
    for (let i = 0; i < DATABASE_COUNT; i++) {
      if ((database ?? i) === i && compareStamps(own, this.#stamps[i]!) > 0) this.#stamps[i] = own;
    }
    this.least = this.#stamps.reduce((least, other) => (compareStamps(other, least) < 0 ? other : least));
    this.above = this.#stamps.flatMap((other, i) =>
      compareStamps(other, this.least) > 0 ? [{ database: i, stamp: other }] : [],
    );
    this.#sortBySlot();
    this.changes++;
    return true;
  }

  #sortBySlot(): void {
    this.#ofSlots.clear();
    for (const [database, stamp] of this.#stamps.entries()) {
      if (stamp === STAMP_NONE) continue;
      const mark = { database, stamp };
      const slot = database === 0 ? undefined : databaseSlot(database);
      if (slot === undefined) this.#ofOthers = [mark];
      else this.#ofSlots.set(slot, [...(this.#ofSlots.get(slot) ?? this.#ofOthers), mark]);
    }
  }

  /** Loads the marks from storage. Returns the keys of damaged records, whose marks are ignored. */
  load(storage: Storage): ByteString[] {
    const least = storedNote(storage, leastKey);
    const all = storedNote(storage, allKey);
    const stamp = least === undefined ? undefined : unsealed(least, stampBytes);
    const stamps = all === undefined ? undefined : unsealedBody(all);
    if (stamp !== undefined) this.raise(stamp);
    for (let at = 0; stamps !== undefined && at + stampBytes <= stamps.length; at += stampBytes) {
      this.raise(stamps.subarray(at, at + stampBytes), at / stampBytes);
    }
    const damaged: ByteString[] = [];
    if (least !== undefined && stamp === undefined) damaged.push(leastKey);
    if (all !== undefined && stamps === undefined) damaged.push(allKey);
    return damaged;
  }

  /** Returns the writes that persist the marks. */
  notes(): readonly StorageWrite[] {
    const notes: StorageWrite[] = [{ key: leastKey, value: sealed(this.least) }];
    if (this.above.length === 0) return notes;
    const all = new Uint8Array(DATABASE_COUNT * stampBytes);
    for (const [i, stamp] of this.#stamps.entries()) all.set(stamp, i * stampBytes);
    return [...notes, { key: allKey, value: sealed(all) }];
  }
}

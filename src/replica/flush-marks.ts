/**
 * Flush marks: the timestamp up to which each database has been emptied. A row at or below its database's mark is dead, regardless
 * of where it comes from or how late it arrives. This file alone knows how the marks are kept, compared and encoded.
 * docs/internals/flushes.md has the rules.
 *
 * A node, the log of each group and each snapshot have a set of marks. The node's set is a `StoredFlushMarks`.
 *
 * FLUSHALL raises the marks of all databases, FLUSHDB that of one. The lowest mark is stored and sent as the common mark, followed by
 * any that exceed it.
 */

import { type ByteReader, type ByteString, type ByteWriter, byteString, bytesOf } from '../base/bytes.ts';
import { verifiedBody, verifiedFixedBody, withChecksum } from '../base/checksummed-record.ts';
import { CodedError } from '../base/errors.ts';
import type { Storage, StorageWrite } from '../ports/storage.ts';
import { ALL_DATABASES, DATABASE_COUNT, databaseOf } from '../ring/databases.ts';
import { isFeedRowKey } from '../rows/feed-rows.ts';
import { META_PREFIX, type RowKey } from '../rows/key.ts';
import {
  compareRowTimestamp,
  compareTimestamps,
  type Row,
  TIMESTAMP_BYTES,
  TIMESTAMP_NONE,
  type Timestamp,
} from '../rows/row.ts';
import { isSiblingsRow, withoutFlushed } from '../rows/siblings.ts';
import { Visibility } from '../rows/visibility.ts';
import { writeFlushedUpTo } from '../wire/messages.ts';
import { readMetadata } from './stored-bytes.ts';

/** Storage keys of the lowest mark, and of the per-database marks (written only if they differ). */
const leastKey: ByteString = `${META_PREFIX}floor`;
const allKey: ByteString = `${META_PREFIX}flushes`;

/** The mark of one database, or of all. Log entries and requests between groups contain this as JSON. */
export interface FlushMark {
  readonly type: 'flush';
  readonly database?: number | undefined;
  readonly mark: ByteString;
}

export function flushMark(timestamp: Timestamp, database: number | undefined): FlushMark {
  return { type: 'flush', database, mark: byteString(timestamp) };
}

/** @param marks each of one database */
export function writeFlushMarks(writer: ByteWriter, marks: readonly FlushMark[]): void {
  writer.u8(marks.length);
  for (const { database, mark } of marks) {
    writer.u8(database!);
    writer.raw(bytesOf(mark));
  }
}

/** @throws CodedError `protocol` if a database number is out of range */
export function readFlushMarks(reader: ByteReader): readonly FlushMark[] {
  return Array.from({ length: reader.u8() }, () => {
    const database = reader.u8();
    if (database >= DATABASE_COUNT)
      throw new CodedError('protocol', 'none', `a flush of database ${database}`);
    return flushMark(reader.raw(TIMESTAMP_BYTES), database);
  });
}

/** Returns the `database` arguments of the marks that flush these databases. Undefined stands for all. */
export function scopesOfFlush(databases: readonly number[]): readonly (number | undefined)[] {
  return databases.length === DATABASE_COUNT ? [undefined] : databases;
}

export class FlushMarks {
  /** The common mark: all databases are flushed up to here. */
  least: Timestamp = TIMESTAMP_NONE;
  /** The marks above `least`; usually none. */
  #above: readonly { readonly database: number; readonly timestamp: Timestamp }[] = [];
  /** The number of times a mark was raised; 0 if nothing was ever flushed. */
  changes = 0;
  /** The rows of the change feed outlive flushes, and have this mark instead. It comes from the cluster state. */
  feedFloor: Timestamp = TIMESTAMP_NONE;
  readonly #timestamps: Timestamp[] = new Array(DATABASE_COUNT).fill(TIMESTAMP_NONE);
  /** The sum of both sets' `changes` when `equals` was last true. */
  #equalAt = 0;

  static from(marks: readonly FlushMark[]): FlushMarks {
    const flushes = new FlushMarks();
    flushes.add(marks);
    return flushes;
  }

  // Questions about rows and timestamps.

  /** Returns true if a row is at or below its mark, or the feed's floor. @param row at least its header */
  covers(rowKey: RowKey, row: Row): boolean {
    if (this.changes === 0 && this.feedFloor === TIMESTAMP_NONE) return false;
    return compareRowTimestamp(row, isFeedRowKey(rowKey) ? this.feedFloor : this.of(rowKey)) <= 0;
  }

  /** Returns what a reader sees of the values inside a row, at a wall-clock time. */
  visibilityOf(rowKey: RowKey, wall: number): Visibility {
    return new Visibility(wall, this.of(rowKey));
  }

  /** Removes the flushed siblings from a row that is newer than the flush. Returns the same row if there are none. */
  withoutFlushed(rowKey: RowKey, row: Row): Row {
    if (this.changes === 0 || !isSiblingsRow(row)) return row;
    return withoutFlushed(rowKey, row, this.visibilityOf(rowKey, 0));
  }

  /** Returns the mark that applies to a row. It is never the feed's floor: a peer that reads the row adopts it for the whole database. */
  of(rowKey: RowKey): Timestamp {
    return isFeedRowKey(rowKey) ? TIMESTAMP_NONE : this.#timestamps[databaseOf(rowKey, 2)]!;
  }

  /** Returns true if the mark of the database, or of any database if none is given, is below the timestamp. */
  isBelow(timestamp: Timestamp, database?: number): boolean {
    return (
      compareTimestamps(database === undefined ? this.least : this.#timestamps[database]!, timestamp) < 0
    );
  }

  /** Returns true if the row's database was flushed after the timestamp. */
  isAbove(rowKey: RowKey, timestamp: Timestamp): boolean {
    return compareTimestamps(this.of(rowKey), timestamp) > 0;
  }

  /** Returns a test of whether one of these databases, or any, has been flushed since this call. */
  watch(databases?: readonly number[]): () => boolean {
    const { changes } = this;
    if (databases === undefined) return () => this.changes !== changes;
    const marks = databases.map((database) => this.#timestamps[database]!);
    return () => databases.some((database, at) => this.#timestamps[database]! !== marks[at]);
  }

  // Passing marks to another set.

  /** Returns the marks that `known` lacks, or all, in as few items as possible. */
  list(known: FlushMarks = none): FlushMark[] {
    return [{ database: undefined, timestamp: this.least }, ...this.#above]
      .filter(({ timestamp, database }) => known.isBelow(timestamp, database))
      .map(({ timestamp, database }) => flushMark(timestamp, database));
  }

  /** Returns one item for each database, also if it was never flushed. */
  listByDatabase(): FlushMark[] {
    return ALL_DATABASES.map((database) => flushMark(this.#timestamps[database]!, database));
  }

  lacks({ mark, database }: FlushMark): boolean {
    return this.isBelow(bytesOf(mark), database);
  }

  /** Every request behind a log asks this, so the answer is cached. @param other the same set in each call */
  equals(other: FlushMarks): boolean {
    const changes = this.changes + other.changes;
    if (changes !== this.#equalAt && this.list(other).length + other.list(this).length > 0) return false;
    this.#equalAt = changes;
    return true;
  }

  // Raising.

  add(marks: readonly FlushMark[]): void {
    for (const each of marks) if (this.lacks(each)) this.raise(bytesOf(each.mark), each.database);
  }

  /** Raises the mark of one database, or of all. A lower timestamp has no effect. */
  raise(timestamp: Timestamp, database?: number): void {
    this.#raise(timestamp, database);
  }

  #raise(timestamp: Timestamp, database?: number): void {
    if (!this.isBelow(timestamp, database)) return;
    const own = new Uint8Array(timestamp);
    for (const each of database === undefined ? ALL_DATABASES : [database])
      if (this.isBelow(own, each)) this.#timestamps[each] = own;
    this.least = this.#timestamps.reduce((least, other) =>
      compareTimestamps(other, least) < 0 ? other : least,
    );
    this.#above = this.#timestamps.flatMap((other, i) =>
      compareTimestamps(other, this.least) > 0 ? [{ database: i, timestamp: other }] : [],
    );
    this.changes++;
  }

  // Encodings.

  /** Writes a message for each mark above `least`. The caller sends that one in a heartbeat or a similar message. */
  writeLaterMarks(writer: ByteWriter): void {
    for (const { database, timestamp } of this.#above) writeFlushedUpTo(writer, 0, timestamp, database);
  }

  /** Writes the common mark, and then the later ones as `writeFlushMarks` does. */
  write(writer: ByteWriter): void {
    writer.raw(this.least);
    const later = this.#above.map(({ timestamp, database }) => flushMark(timestamp, database));
    writeFlushMarks(writer, later);
  }

  /** Loads the marks from storage. Returns the keys of damaged records, whose marks are ignored. */
  load(storage: Storage): ByteString[] {
    const least = readMetadata(storage, leastKey);
    const all = readMetadata(storage, allKey);
    const timestamp = least === undefined ? undefined : verifiedFixedBody(least, TIMESTAMP_BYTES);
    const timestamps = all === undefined ? undefined : verifiedBody(all);
    if (timestamp !== undefined) this.#raise(timestamp);
    for (let at = 0; at + TIMESTAMP_BYTES <= (timestamps?.length ?? 0); at += TIMESTAMP_BYTES)
      this.#raise(timestamps!.subarray(at, at + TIMESTAMP_BYTES), at / TIMESTAMP_BYTES);
    const damaged: ByteString[] = [];
    if (least !== undefined && timestamp === undefined) damaged.push(leastKey);
    if (all !== undefined && timestamps === undefined) damaged.push(allKey);
    return damaged;
  }

  /** Returns the writes that persist the marks. */
  toWrites(): readonly StorageWrite[] {
    const writes: StorageWrite[] = [{ key: leastKey, value: withChecksum(this.least) }];
    if (this.#above.length === 0) return writes;
    const all = new Uint8Array(DATABASE_COUNT * TIMESTAMP_BYTES);
    for (const [i, timestamp] of this.#timestamps.entries()) all.set(timestamp, i * TIMESTAMP_BYTES);
    return [...writes, { key: allKey, value: withChecksum(all) }];
  }
}

const none: FlushMarks = new FlushMarks();

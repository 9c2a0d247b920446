/**
 * Flush marks: the timestamp up to which each database has been emptied. A row at or below its database's
 * mark is dead, regardless of where it comes from or how late it arrives.
 *
 * FLUSHALL raises the marks of all databases, FLUSHDB that of one. The lowest mark is stored and sent as the
 * common mark, followed by any that exceed it.
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { verifiedBody, verifiedFixedBody, withChecksum } from '../base/checksummed-record.ts';
import { CodedError } from '../base/errors.ts';
import type { Storage, StorageWrite } from '../ports/storage.ts';
import { DATABASE_COUNT, databaseOf, databaseSlot } from '../ring/databases.ts';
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
import { readMetadata } from './stored-bytes.ts';

/** Storage keys of the lowest mark, and of the per-database marks (written only if they differ). */
const leastKey: ByteString = `${META_PREFIX}floor`;
const allKey: ByteString = `${META_PREFIX}flushes`;

export interface FlushMark {
  readonly database: number;
  readonly timestamp: Timestamp;
}

export function writeFlushMarks(writer: ByteWriter, marks: readonly FlushMark[]): void {
  writer.u8(marks.length);
  for (const { database, timestamp } of marks) {
    writer.u8(database);
    writer.raw(timestamp);
  }
}

/** @throws CodedError `protocol` if a database number is out of range */
export function readFlushMarks(reader: ByteReader): readonly FlushMark[] {
  const count = reader.u8();
  const marks: FlushMark[] = [];
  while (marks.length < count) {
    const database = reader.u8();
    if (database >= DATABASE_COUNT)
      throw new CodedError('protocol', 'none', `a flush of database ${database}`);
    marks.push({ database, timestamp: new Uint8Array(reader.raw(TIMESTAMP_BYTES)) });
  }
  return marks;
}

/** Returns true if the mark is above the same database's mark in `others`, or `others` has none. */
export function isLaterFlush({ database, timestamp }: FlushMark, others: readonly FlushMark[]): boolean {
  for (const other of others)
    if (other.database === database) return compareTimestamps(timestamp, other.timestamp) > 0;
  return true;
}

/** Returns the `database` arguments of the marks that flush these databases. Undefined stands for all. */
export function scopesOfFlush(databases: readonly number[]): readonly (number | undefined)[] {
  return databases.length === DATABASE_COUNT ? [undefined] : databases;
}

export class FlushMarks {
  readonly #timestamps: Timestamp[] = new Array(DATABASE_COUNT).fill(TIMESTAMP_NONE);
  /** The lowest mark: all databases are flushed up to here. */
  least: Timestamp = TIMESTAMP_NONE;
  /** The marks above `least`; usually none. */
  above: readonly FlushMark[] = [];
  /** The number of times a mark was raised; 0 if nothing was ever flushed. */
  changes = 0;
  /** The rows of the change feed outlive flushes, and have this mark instead. It comes from the cluster state. */
  feedFloor: Timestamp = TIMESTAMP_NONE;

  /** Returns the marks of the flushed databases that can have keys in the slot. */
  ofSlot(slot: number): readonly FlushMark[] {
    const marks: FlushMark[] = [];
    for (const [database, timestamp] of this.#timestamps.entries())
      if (timestamp !== TIMESTAMP_NONE && (database === 0 || databaseSlot(database) === slot))
        marks.push({ database, timestamp });
    return marks;
  }

  /** Returns true if this node knows a later flush affecting the slot than `marks` contains. */
  isAbove(slot: number, marks: readonly FlushMark[]): boolean {
    return this.ofSlot(slot).some((mark) => isLaterFlush(mark, marks));
  }

  /** Returns the mark that applies to a row. It is never the feed's floor: a peer that reads the row adopts it for the whole database. */
  of(rowKey: RowKey): Timestamp {
    return isFeedRowKey(rowKey) ? TIMESTAMP_NONE : this.#timestamps[databaseOf(rowKey, 2)]!;
  }

  /** Returns true if a row is at or below its mark, or the feed's floor. @param row at least its header */
  covers(rowKey: RowKey, row: Row): boolean {
    if (this.changes === 0 && this.feedFloor === TIMESTAMP_NONE) return false;
    return compareRowTimestamp(row, isFeedRowKey(rowKey) ? this.feedFloor : this.of(rowKey)) <= 0;
  }

  ofDatabase(database: number): Timestamp {
    return this.#timestamps[database]!;
  }

  /**
   * Returns true if `timestamp` would raise the mark of the database, or of any database if none is given.
   */
  wouldRaise(timestamp: Timestamp, database?: number): boolean {
    return (
      compareTimestamps(timestamp, database === undefined ? this.least : this.#timestamps[database]!) > 0
    );
  }

  /** Raises the mark of one database, or of all. Returns false if nothing changed. */
  raise(timestamp: Timestamp, database?: number): boolean {
    if (!this.wouldRaise(timestamp, database)) return false;
    const own = new Uint8Array(timestamp);
    for (let i = 0; i < DATABASE_COUNT; i++) {
      if ((database ?? i) === i && compareTimestamps(own, this.#timestamps[i]!) > 0)
        this.#timestamps[i] = own;
    }
    this.least = this.#timestamps.reduce((least, other) =>
      compareTimestamps(other, least) < 0 ? other : least,
    );
    this.above = this.#timestamps.flatMap((other, i) =>
      compareTimestamps(other, this.least) > 0 ? [{ database: i, timestamp: other }] : [],
    );
    this.changes++;
    return true;
  }

  /** Loads the marks from storage. Returns the keys of damaged records, whose marks are ignored. */
  load(storage: Storage): ByteString[] {
    const least = readMetadata(storage, leastKey);
    const all = readMetadata(storage, allKey);
    const timestamp = least === undefined ? undefined : verifiedFixedBody(least, TIMESTAMP_BYTES);
    const timestamps = all === undefined ? undefined : verifiedBody(all);
    if (timestamp !== undefined) this.raise(timestamp);
    for (
      let at = 0;
      timestamps !== undefined && at + TIMESTAMP_BYTES <= timestamps.length;
      at += TIMESTAMP_BYTES
    ) {
      this.raise(timestamps.subarray(at, at + TIMESTAMP_BYTES), at / TIMESTAMP_BYTES);
    }
    const damaged: ByteString[] = [];
    if (least !== undefined && timestamp === undefined) damaged.push(leastKey);
    if (all !== undefined && timestamps === undefined) damaged.push(allKey);
    return damaged;
  }

  /** Returns the writes that persist the marks. */
  toWrites(): readonly StorageWrite[] {
    const writes: StorageWrite[] = [{ key: leastKey, value: withChecksum(this.least) }];
    if (this.above.length === 0) return writes;
    const all = new Uint8Array(DATABASE_COUNT * TIMESTAMP_BYTES);
    for (const [i, timestamp] of this.#timestamps.entries()) all.set(timestamp, i * TIMESTAMP_BYTES);
    return [...writes, { key: allKey, value: withChecksum(all) }];
  }
}

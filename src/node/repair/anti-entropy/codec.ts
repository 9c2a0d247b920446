/**
 * Encodes and decodes the bodies of anti-entropy messages. Their headers are in
 * `src/wire/repair-messages.ts`.
 */

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { NodeHash } from '../../../merkle/merkle-forest.ts';
import { foldTime, type RowHash } from '../../../merkle/row-hash.ts';
import { isRowKey, META_PREFIX, type RowKey } from '../../../rows/key.ts';
import { isRowIntact, type Row, TIMESTAMP_BYTES, type Timestamp } from '../../../rows/row.ts';
import {
  type KeyRange,
  readAscending,
  readShortHash,
  writeAscending,
  writeShortHash,
} from '../../../wire/repair-messages.ts';
import { isLeaf, type ShortHasher, type TreeNode } from './tree.ts';

/** Maximum entries that one side lists for a key range, or without one for a bucket or a part of one. */
export const ENTRIES_MAX = 8192;
/** Maximum buckets per message. */
export const BUCKETS_MAX = 64;
/** The same between sites, where the round trips take most of a session's time. */
export const FAR_BUCKETS_MAX = 512;
export const NODES_MAX = 1024;
/** Maximum partitions per message. */
export const ROOTS_MAX = 512;
export const PARTS_LOG_MAX = 16;
/** Maximum bytes of rows per message. */
export const ROWS_BYTES_MAX: number = 256 * 1024;
/** The same limit for a bulk copy. It is smaller, so that both sides serve clients between pages. */
export const PAGE_BYTES_MAX: number = 64 * 1024;

export const ALL_KEYS: KeyRange = { from: '', to: META_PREFIX };

/** Replaces the bucket count to request all rows of a partition after a given key. */
export const FETCH_ALL = 0xffff;

export interface FetchAll {
  readonly partition: number;
  /** The last row key received; empty at the start. */
  readonly after: RowKey;
}

export function writeFetchAll(writer: ByteWriter, { partition, after }: FetchAll): void {
  writer.u16(FETCH_ALL);
  writer.u16(partition);
  writer.text(after);
}

/** Reads what follows `FETCH_ALL`. */
export function readFetchAll(reader: ByteReader, partitionCount: number): FetchAll {
  const partition = reader.u16();
  const after = reader.text();
  if (partition >= partitionCount || (after !== '' && !isRowKey(after)))
    throw malformed('an invalid partition');
  return { partition, after };
}

/** A bucket, or the part of one whose short key hashes begin with the `partsLog` bits of `part`. */
export interface BucketPart {
  readonly leaf: number;
  readonly partsLog: number;
  readonly part: number;
}

export function writeHash(writer: ByteWriter, hash: NodeHash): void {
  writer.u32(hash.a);
  writer.u32(hash.b);
}

export function readHash(reader: ByteReader): NodeHash {
  const a = reader.u32();
  return { a, b: reader.u32() };
}

/**
 * The responder's baseline for an exact session. The responder is stateless, so it sends the baseline with its
 * first reply, and the initiator repeats it in each further request for the same roots.
 */
export interface Baseline {
  /**
   * `LocalRows.token` at the first request. Rows that other peers deliver later may be missing from the
   * hashes.
   */
  readonly token: number;
  /** Only leaves computed since this time count. Monotonic milliseconds on the responder. */
  readonly since: number;
}

export function writeBaseline(writer: ByteWriter, baseline: Baseline): void {
  writer.u32(baseline.token);
  // Round up, so that a leaf computed earlier does not count.
  writer.u48(Math.ceil(baseline.since));
}

export function readBaseline(reader: ByteReader): Baseline {
  const token = reader.u32();
  return { token, since: reader.u48() };
}

/** Returns a 16-bit fingerprint of a horizon. */
export function horizonFingerprint(horizon: number): number {
  return foldTime(0, 0, horizon)[0] & 0xffff;
}

/** Writes a small count, usually in one byte. */
export function writeCount(writer: ByteWriter, count: number): void {
  writeAscending(writer, count, -1);
}

export function readCount(reader: ByteReader): number {
  return readAscending(reader, -1);
}

export function writeNodeHash(writer: ByteWriter, short: ShortHasher, hash: NodeHash): void {
  if (short.exact) writeHash(writer, hash);
  else writeShortHash(writer, short.node(hash), 3);
}

/** Reads a tree node's hash, and returns a function that compares it with a local hash. */
export function readEqualNodeHash(reader: ByteReader, short: ShortHasher): (own: NodeHash) => boolean {
  if (short.exact) {
    const theirs = readHash(reader);
    return (own) => own.a === theirs.a && own.b === theirs.b;
  }
  const theirs = readShortHash(reader, 3);
  return (own) => short.node(own) === theirs;
}

export function writeTreeNode(writer: ByteWriter, node: TreeNode): void {
  writeShortHash(writer, node, 3);
}

export function readTreeNode(reader: ByteReader): TreeNode {
  return readShortHash(reader, 3);
}

const flagSkipped = 0x80;

export function writeBucketPart(writer: ByteWriter, item: BucketPart, skipped: boolean): void {
  writeShortHash(writer, item.leaf, 3);
  writer.u8(item.partsLog | (skipped ? flagSkipped : 0));
  if (item.partsLog > 0) writer.u16(item.part);
}

export function readBucketPart(reader: ByteReader): { item: BucketPart; skipped: boolean } {
  const leaf = readShortHash(reader, 3);
  const flags = reader.u8();
  const partsLog = flags & 0x7f;
  if (!isLeaf(leaf) || partsLog > PARTS_LOG_MAX) throw malformed('an invalid bucket');
  return {
    item: { leaf, partsLog, part: partsLog > 0 ? reader.u16() : 0 },
    skipped: (flags & flagSkipped) !== 0,
  };
}

/** An entry's version hash as sent: one number in an approximate session, both lanes in an exact one. */
export interface VersionHash {
  readonly a: number;
  readonly b: number;
}

export function versionHashOf(hash: RowHash, short: ShortHasher): VersionHash {
  return short.exact ? { a: hash.a, b: hash.b } : { a: short.version(hash), b: 0 };
}

export function writeVersionHash(writer: ByteWriter, short: ShortHasher, version: VersionHash): void {
  if (short.exact) writeHash(writer, version);
  else writeShortHash(writer, version.a, 3);
}

export function readVersionHash(reader: ByteReader, short: ShortHasher): VersionHash {
  return short.exact ? readHash(reader) : { a: readShortHash(reader, 3), b: 0 };
}

/** The differences that the responder found in a bucket. Indices refer to the initiator's entries. */
export interface BucketDiff {
  /** The bucket has too many entries and must be compared in parts. */
  readonly split: boolean;
  /** Rows that the responder lacks. */
  readonly wants: readonly number[];
  /** Rows that it holds in another version, with that version's timestamp. */
  readonly others: readonly { readonly index: number; readonly timestamp: Timestamp }[];
  /** Rows that only it holds: short key hash and timestamp time. */
  readonly only: readonly { readonly key: number; readonly time: number }[];
  /**
   * Rows that it deleted, rows that still differ after this session, and its rows that fail their checksum.
   */
  readonly dropped: number;
  readonly unresolved: number;
  readonly damaged: number;
}

const diffSplit = 1;
const diffWants = 2;
const diffOthers = 4;
const diffOnly = 8;
const diffLosses = 16;

export function writeBucketDiff(
  writer: ByteWriter,
  short: ShortHasher,
  entryCount: number,
  diff: BucketDiff,
): void {
  const { split, wants, others, only, dropped, unresolved, damaged } = diff;
  const losses = dropped + unresolved + damaged > 0;
  if (split) {
    writer.u8(diffSplit);
    return;
  }
  const index = (at: number): void => (entryCount < 256 ? writer.u8(at) : writer.u16(at));
  writer.u8(
    (wants.length > 0 ? diffWants : 0) |
      (others.length > 0 ? diffOthers : 0) |
      (only.length > 0 ? diffOnly : 0) |
      (losses ? diffLosses : 0),
  );
  if (wants.length > 0) {
    writeCount(writer, wants.length);
    for (const at of wants) index(at);
  }
  if (others.length > 0) {
    writeCount(writer, others.length);
    for (const other of others) {
      index(other.index);
      writer.raw(other.timestamp);
    }
  }
  if (only.length > 0) {
    writeCount(writer, only.length);
    for (const { key, time } of only) {
      writeShortHash(writer, key, short.keyBytes);
      writer.u48(time);
    }
  }
  if (losses) for (const count of [dropped, unresolved, damaged]) writer.u16(Math.min(0xffff, count));
}

export function readBucketDiff(reader: ByteReader, short: ShortHasher, entryCount: number): BucketDiff {
  const flags = reader.u8();
  const wants: number[] = [];
  const others: { index: number; timestamp: Timestamp }[] = [];
  const only: { key: number; time: number }[] = [];
  const index = (): number => {
    const at = entryCount < 256 ? reader.u8() : reader.u16();
    if (at >= entryCount) throw malformed('an unknown entry');
    return at;
  };
  if (flags & diffWants) for (let left = readCount(reader); left > 0; left--) wants.push(index());
  if (flags & diffOthers) {
    for (let left = readCount(reader); left > 0; left--) {
      const at = index();
      others.push({ index: at, timestamp: reader.raw(TIMESTAMP_BYTES).slice() });
    }
  }
  if (flags & diffOnly) {
    for (let left = readCount(reader); left > 0; left--) {
      const key = readShortHash(reader, short.keyBytes);
      only.push({ key, time: reader.u48() });
    }
  }
  const losses = (flags & diffLosses) !== 0;
  const dropped = losses ? reader.u16() : 0;
  const unresolved = losses ? reader.u16() : 0;
  const damaged = losses ? reader.u16() : 0;
  return { split: (flags & diffSplit) !== 0, wants, others, only, dropped, unresolved, damaged };
}

/** Writes a row, with six bytes of overhead beyond its key and value. */
export function writeRow(writer: ByteWriter, rowKey: RowKey, row: Row): void {
  writer.text(rowKey);
  writer.blob(row);
}

/** @returns the key and a copy of the row; `row` is undefined if it fails its checksum. */
export function readRow(reader: ByteReader): { rowKey: RowKey; row: Row | undefined } {
  const rowKey = reader.text();
  const row = reader.blob();
  if (!isRowKey(rowKey)) throw malformed('a row without a row key');
  return { rowKey, row: isRowIntact(rowKey, row) ? row.slice() : undefined };
}

export function malformed(problem: string): CodedError {
  return new CodedError('protocol', 'none', `malformed anti-entropy message: ${problem}`);
}

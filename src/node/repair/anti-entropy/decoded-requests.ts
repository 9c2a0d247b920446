/**
 * Anti-entropy requests as the responder decodes them: roots, and buckets with the initiator's entries and
 * the differences found against the local rows.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import type { RowKey } from '../../../rows/key.ts';
import { type Row, rowTime, rowTimestamp, type Timestamp } from '../../../rows/row.ts';
import { readAscending, readShortHash } from '../../../wire/repair-messages.ts';
import {
  type BucketPart,
  ENTRIES_MAX,
  malformed,
  ROOTS_MAX,
  readBucketPart,
  readCount,
  readHash,
  readVersionHash,
  type VersionHash,
} from './codec.ts';
import type { ShortHasher } from './tree.ts';

export interface RequestedBucket {
  readonly item: BucketPart;
  /** Maps each short key hash to its entry's index, or to -1 if the key is skipped. */
  readonly indices: Map<number, number>;
  readonly versions: VersionHash[];
  readonly found: boolean[];
  readonly others: { index: number; timestamp: Timestamp }[];
  readonly only: { key: number; time: number }[];
  readonly drops: { key: RowKey; timestamp: Timestamp }[];
  damaged: number;
}

/** A local row in a bucket, with its short hashes. */
export interface LocalEntry {
  readonly key: number;
  readonly version: VersionHash;
  readonly rowKey: RowKey;
  readonly row: Row;
}

/**
 * Compares a local row with the initiator's entries.
 * @param isBehindPeerHorizon the row is at or below the initiator's horizon, which is ahead of ours. If the
 *   initiator lacks it, it was deleted and its tombstone collected
 */
export function compareWithBucket(
  bucket: RequestedBucket,
  { key, version, rowKey, row }: LocalEntry,
  isBehindPeerHorizon: boolean,
): void {
  if (bucket.only.length + bucket.others.length > ENTRIES_MAX) return;
  const index = bucket.indices.get(key);
  if (index === -1) return;
  if (index === undefined) {
    if (isBehindPeerHorizon) bucket.drops.push({ key: rowKey, timestamp: rowTimestamp(row).slice() });
    else bucket.only.push({ key, time: rowTime(row) });
    return;
  }
  bucket.found[index] = true;
  const requested = bucket.versions[index]!;
  if (requested.a === version.a && requested.b === version.b) return;
  bucket.others.push({ index, timestamp: rowTimestamp(row).slice() });
}

export function readRequestedBucket(reader: ByteReader, short: ShortHasher): RequestedBucket {
  const { item, skipped } = readBucketPart(reader);
  const indices = new Map<number, number>();
  const versions: VersionHash[] = [];
  for (let left = readCount(reader); left > 0; left--) {
    indices.set(readShortHash(reader, short.keyBytes), versions.length);
    versions.push(readVersionHash(reader, short));
  }
  if (skipped) {
    for (let left = readCount(reader); left > 0; left--)
      indices.set(readShortHash(reader, short.keyBytes), -1);
  }
  const found = versions.map(() => false);
  return { item, indices, versions, found, others: [], only: [], drops: [], damaged: 0 };
}

export interface RequestedRoot {
  readonly partition: number;
  readonly a: number;
  readonly b: number;
  readonly horizon: number;
}

/** Reads the requested roots, which are in ascending order of partition. */
export function readRequestedRoots(
  reader: ByteReader,
  exact: boolean,
  partitionCount: number,
): RequestedRoot[] {
  const requested: RequestedRoot[] = [];
  let before = -1;
  const count = readCount(reader);
  if (count > ROOTS_MAX) throw malformed('too many partitions');
  for (let left = count; left > 0; left--) {
    const partition = readAscending(reader, before);
    if (partition <= before || partition >= partitionCount) throw malformed('an invalid partition');
    before = partition;
    const { a, b } = readHash(reader);
    requested.push({ partition, a, b, horizon: exact ? reader.u48() : 0 });
  }
  return requested;
}

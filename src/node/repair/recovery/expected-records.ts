/**
 * Expected records: the most that a member's peer record may say of this node if the disk is intact. This
 * file stores them for members that have not answered yet (`peer-answers.ts`), and describes the loss if a
 * record is ahead.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import { caughtOr } from '../../../base/errors.ts';
import { formatDuration } from '../../../base/format.ts';
import { compareReadings } from '../../../causality/hlc.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { type DiskRecord, readDiskRecord, writeDiskRecord } from '../../../wire/disk-record-messages.ts';

export const expectedRecordsKey: ByteString = `${META_PREFIX}baselines`;

/** The upper bound for the record of a member that has not answered yet. */
export interface ExpectedRecord {
  readonly id: NodeId;
  readonly expected: DiskRecord;
}

/** Encodes the metadata record. Returns undefined, which deletes it, if all members have answered. */
export function encodeExpected(unanswered: readonly ExpectedRecord[]): Uint8Array | undefined {
  if (unanswered.length === 0) return undefined;
  const writer = new ByteWriter(64 * unanswered.length);
  for (const { id, expected } of unanswered) {
    writer.text(id);
    writeDiskRecord(writer, expected);
  }
  return withChecksum(writer.view());
}

/** Loads the metadata record. Returns undefined if it is damaged. */
export function readExpected(storage: Storage): ReadonlyMap<NodeId, DiskRecord> | undefined {
  const records = new Map<NodeId, DiskRecord>();
  const metadata = readMetadata(storage, expectedRecordsKey);
  if (metadata === undefined) return records;
  const body = verifiedBody(metadata);
  if (body === undefined) return undefined;
  return caughtOr(() => {
    const reader = new ByteReader(body);
    while (reader.remaining > 0) records.set(reader.text(), readDiskRecord(reader));
    return records;
  }, undefined);
}

/** Describes the loss when the disk is empty but a member remembers this node. */
export function describeEmptyDisk(peer: NodeId): string {
  return `the disk is empty, and ${peer} has a record that this node acknowledged writes before`;
}

/** The longest span of lost writes that still counts as only the last writes, in milliseconds. */
const lastWritesMs = 60_000;

/** Returns true if a peer record shows that the disk was replaced, or lacks more than its last writes. */
export function isReplacedDisk(record: DiskRecord, expected: DiskRecord): boolean {
  const isLaterGeneration = record.generation > expected.generation || record.actor !== expected.actor;
  return (record.actor !== 0 && isLaterGeneration) || record.time - expected.time > lastWritesMs;
}

/**
 * Returns true if a peer record shows that what storage reported as a power cut was the start on an image of a running machine. The
 * expected record then has the new generation, and the time that the disk had before. After any other loss, its time is 0.
 */
export function isOldImage(record: DiskRecord, expected: DiskRecord): boolean {
  const isAfterPowerCut = record.generation < expected.generation && expected.time > 0;
  return isAfterPowerCut && record.time - expected.time > lastWritesMs;
}

/** Describes the loss that a peer record reveals, or returns undefined if it reveals none. */
export function describeLoss(peer: NodeId, record: DiskRecord, expected: DiskRecord): string | undefined {
  // The record has no actor if this node acknowledged rows before its first progress report.
  const hasNoActor = record.actor === 0;
  if (isOldImage(record, expected)) return describeLag(peer, record, expected);
  if (record.generation < expected.generation && !hasNoActor) return undefined;
  if (hasNoActor) {
    if (compareReadings(record, expected) <= 0) return undefined;
  } else if (record.generation > expected.generation || record.actor !== expected.actor) {
    return `${peer} has recorded a later start of this node than the disk has: the disk is an older copy, or a different disk`;
  }
  const isBehind = record.reserved > expected.reserved || compareReadings(record, expected) > 0;
  return isBehind ? describeLag(peer, record, expected) : undefined;
}

function describeLag(peer: NodeId, record: DiskRecord, expected: DiskRecord): string {
  const missing = formatDuration(record.time - expected.time);
  return `the disk is ${missing} behind the last durable write that ${peer} recorded for it: it is an older copy, or lost its last writes`;
}

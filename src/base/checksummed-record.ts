/**
 * Checksums for a node's metadata records.
 *
 * A corrupt row loses one row, which the other replicas restore. A corrupt flush mark or tombstone horizon
 * would delete live rows, on this node and on every node that it propagates to. So a metadata record that
 * fails its checksum is treated as absent.
 */

import { type ByteWriter, readU32, writeU32 } from './bytes.ts';
import { crc32 } from './crc32.ts';

const crcBytes = 4;

/** Returns the body followed by its CRC-32. */
export function withChecksum(body: Uint8Array): Uint8Array {
  const record = new Uint8Array(body.length + crcBytes);
  record.set(body);
  writeU32(record, body.length, crc32(body));
  return record;
}

/** Appends the CRC-32 of a writer's contents, and returns them without copying. */
export function appendChecksum(writer: ByteWriter): Uint8Array {
  writer.u32(crc32(writer.view()));
  return writer.view();
}

/**
 * Verifies a stored record of any length and returns a copy of its body. Returns undefined if it is corrupt
 * or has no checksum.
 */
export function verifiedBody(record: Uint8Array): Uint8Array | undefined {
  const end = record.length - crcBytes;
  if (end < 0) return undefined;
  const body = record.slice(0, end);
  return readU32(record, end) === crc32(body) ? body : undefined;
}

/** Like `verifiedBody`, but also treats a record as corrupt unless its body has the expected length. */
export function verifiedFixedBody(record: Uint8Array, bodyBytes: number): Uint8Array | undefined {
  return record.length === bodyBytes + crcBytes ? verifiedBody(record) : undefined;
}

/**
 * Checksums for a node's metadata records.
 *
 * A corrupt row loses one row, which the other replicas restore. A corrupt flush mark or tombstone horizon
 * would delete live rows, on this node and on every node that it propagates to. So a metadata record that
 * fails its checksum is treated as absent.
 */

import { type ByteWriter, readU32, writeU32 } from './bytes.ts';
import { crc32, crc32Of } from './crc32.ts';

export const CHECKSUM_BYTES = 4;

/** Returns the body followed by its CRC-32. */
export function withChecksum(body: Uint8Array): Uint8Array {
  const record = new Uint8Array(body.length + CHECKSUM_BYTES);
  record.set(body);
  return fillChecksum(record);
}

/** Writes the CRC-32 of a record's body into its last bytes, and returns the record. */
export function fillChecksum(record: Uint8Array): Uint8Array {
  const end = record.length - CHECKSUM_BYTES;
  writeU32(record, end, crc32Of(record, 0, end));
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
  const end = record.length - CHECKSUM_BYTES;
  if (end < 0) return undefined;
  const body = record.slice(0, end);
  return readU32(record, end) === crc32(body) ? body : undefined;
}

/** Like `verifiedBody`, but also treats a record as corrupt unless its body has the expected length. */
export function verifiedFixedBody(record: Uint8Array, bodyBytes: number): Uint8Array | undefined {
  return record.length === bodyBytes + CHECKSUM_BYTES ? verifiedBody(record) : undefined;
}

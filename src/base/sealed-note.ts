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
export function sealed(body: Uint8Array): Uint8Array {
  const note = new Uint8Array(body.length + crcBytes);
  note.set(body);
  writeU32(note, body.length, crc32(body));
  return note;
}

/** Appends the CRC-32 of a writer's contents, and returns them without copying. */
export function sealedInPlace(writer: ByteWriter): Uint8Array {
  writer.u32(crc32(writer.view()));
  return writer.view();
}

/**
 * Verifies a stored record of any length and returns a copy of its body. Returns undefined if it is corrupt
 * or has no checksum.
 */
export function unsealedBody(note: Uint8Array): Uint8Array | undefined {
  const end = note.length - crcBytes;
  if (end < 0) return undefined;
  const body = note.slice(0, end);
  return readU32(note, end) === crc32(body) ? body : undefined;
}

/** Like `verifiedBody`, but also treats a record as corrupt unless its body has the expected length. */
export function unsealed(note: Uint8Array, bodyBytes: number): Uint8Array | undefined {
  return note.length === bodyBytes + crcBytes ? unsealedBody(note) : undefined;
}

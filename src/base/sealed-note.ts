/**
 * Records that a node keeps about itself, with a checksum of their own.
 *
 * A damaged row is one row less, and the other replicas restore it. A damaged flush stamp or horizon would declare
 * live rows dead, here and, since it is passed on, everywhere. So a record that fails its checksum counts as absent.
 */

import { type ByteWriter, readU32, writeU32 } from './bytes.ts';
import { crc32 } from './crc32.ts';

const crcBytes = 4;

/** The bytes to store for a record: itself and its CRC-32. */
export function sealed(body: Uint8Array): Uint8Array {
  const note = new Uint8Array(body.length + crcBytes);
  note.set(body);
  writeU32(note, body.length, crc32(body));
  return note;
}

/** The same of what was written, without a copy. */
export function sealedInPlace(writer: ByteWriter): Uint8Array {
  writer.u32(crc32(writer.view()));
  return writer.view();
}

/** A copy of a stored record of any length; undefined if it is damaged, or was stored without a checksum. */
export function unsealedBody(note: Uint8Array): Uint8Array | undefined {
  const end = note.length - crcBytes;
  if (end < 0) return undefined;
  const body = note.slice(0, end);
  return readU32(note, end) === crc32(body) ? body : undefined;
}

/** The same of a note whose length is known: one of another length is damaged. */
export function unsealed(note: Uint8Array, bodyBytes: number): Uint8Array | undefined {
  return note.length === bodyBytes + crcBytes ? unsealedBody(note) : undefined;
}

/**
 * Messages about the part rows of large collections (`src/rows/parts.ts`). LIST asks a replica which parts it
 * holds, and is answered by LIST_REPLY or REFUSED. CACHED announces that the sender coordinates a collection and
 * has it cached. PREPARE asks a future coordinator to index one, and is answered by PREPARED.
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { TIMESTAMP_BYTES, writeFamilyHeader } from './messages.ts';

/** u8 1 for a linearizable request, then the head row's key followed by one series. */
export const LIST = 140;
/**
 * Like LIST, followed by a time (u48). It asks only for the parts that have changed since then, as far as the replica has
 * recorded them.
 */
export const LIST_CHANGED = 145;
/** u32 count, then each part's element and row timestamp; all zero if the row is not durable yet. */
export const LIST_REPLY = 141;

/** The head row's key. It has no id and no reply. */
export const CACHED = 142;

/** The head row's key, without an id. */
export const PREPARE = 143;
export const PREPARED = 144;

export function writeHeadKey(
  writer: ByteWriter,
  type: typeof CACHED | typeof PREPARE | typeof PREPARED,
  head: ByteString,
): void {
  writeFamilyHeader(writer, type, 0);
  writer.text(head);
}

/** @param since makes it a LIST_CHANGED */
export function writeList(
  writer: ByteWriter,
  id: number,
  isStrict: boolean,
  prefix: ByteString,
  since?: number,
): void {
  writeFamilyHeader(writer, since === undefined ? LIST : LIST_CHANGED, id);
  writer.u8(isStrict ? 1 : 0);
  writer.text(prefix);
  if (since !== undefined) writer.u48(since);
}

export function writeListed(
  writer: ByteWriter,
  id: number,
  parts: ReadonlyMap<ByteString, Uint8Array>,
): void {
  writeFamilyHeader(writer, LIST_REPLY, id);
  writer.u32(parts.size);
  for (const [element, timestamp] of parts) {
    writer.text(element);
    writer.raw(timestamp);
  }
}

export function readListed(reader: ByteReader): Map<ByteString, Uint8Array> {
  const parts: Map<ByteString, Uint8Array> = new Map();
  for (let left = reader.u32(); left > 0; left--) {
    const element = reader.text();
    parts.set(element, reader.raw(TIMESTAMP_BYTES).slice());
  }
  return parts;
}

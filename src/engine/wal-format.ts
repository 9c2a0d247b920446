/**
 * The WAL file format. The first frame records the store id and where the previous WAL file ended. Every
 * later frame is one atomic commit. A row is the key length (4 bytes), the value length plus one (4 bytes; 0
 * for a deletion), the key and the value. Preallocated zeros may follow the last commit.
 *
 * A row whose value is already in the file, as a part of an earlier one, may be a *reference*. Its value length has the
 * highest bit set, and the key is followed by the value's file offset and its CRC-32 (4 bytes each). Only data format 4
 * has references.
 */

import { type ByteString, readU32, readU48, writeText, writeU32, writeU48 } from '../base/bytes.ts';
import { crc32 } from '../base/crc32.ts';
import { copyBytes } from '../base/slab.ts';
import type { DiskFile } from '../ports/disk.ts';
import type { StorageWrite } from '../ports/storage.ts';
import { FRAME_KIND, frameBytes, readFrame, saltOf } from './frame.ts';

export const WAL_ROW_HEADER_BYTES = 8;
/** The bytes that a reference has in place of its value. */
export const WAL_REFERENCE_BYTES = 8;
const referenceFlag = 2 ** 31;

/** The end position of a WAL file. */
export interface WalEnd {
  readonly log: number;
  /** The end offset and the number of its last commit. */
  readonly bytes: number;
  readonly commit: number;
}

export const WAL_HEADER_BYTES = 22;
/** The offset of the first commit. */
export const WAL_FIRST_COMMIT_OFFSET: number = frameBytes(WAL_HEADER_BYTES);

/** The header's salt omits the store id, so that the header can be read before the id is known. */
export function walHeaderSalt(log: number): number {
  return saltOf(0, log);
}

export function writeWalHeader(bytes: Uint8Array, at: number, store: number, end: WalEnd): void {
  writeU32(bytes, at + 18, store);
  writeU48(bytes, at, end.log);
  writeU48(bytes, at + 6, end.bytes);
  writeU48(bytes, at + 12, end.commit);
}

export interface WalHeader {
  /** Where the previous WAL file ended. */
  readonly previous: WalEnd;
  readonly store: number;
  /** The number of the first commit. */
  readonly commit: number;
}

/** Returns undefined if the header is damaged. */
export function readWalHeader(file: DiskFile, log: number): WalHeader | undefined {
  const frame = readFrame(file, 0, WAL_FIRST_COMMIT_OFFSET, walHeaderSalt(log));
  if (frame?.kind !== FRAME_KIND.logHead) return undefined;
  const { payload, number } = frame;
  const previous = { log: readU48(payload, 0), bytes: readU48(payload, 6), commit: readU48(payload, 12) };
  return { previous, store: readU32(payload, 18), commit: number };
}

export function walRowBytes({ key, value }: StorageWrite): number {
  return WAL_ROW_HEADER_BYTES + key.length + (value?.length ?? 0);
}

/** Encodes a row, and returns its end offset. */
export function writeWalRow(bytes: Uint8Array, at: number, { key, value }: StorageWrite): number {
  writeU32(bytes, at, key.length);
  writeU32(bytes, at + 4, value === undefined ? 0 : value.length + 1);
  let to = at + WAL_ROW_HEADER_BYTES;
  for (let i = 0; i < key.length; i++) bytes[to++] = key.charCodeAt(i);
  if (value === undefined) return to;
  copyBytes(value, bytes, to);
  return to + value.length;
}

/** Encodes a row whose value is at the file offset `valueAt`, and returns its end offset. */
export function writeWalReference(
  bytes: Uint8Array,
  at: number,
  key: ByteString,
  value: Uint8Array,
  valueAt: number,
): number {
  writeU32(bytes, at, key.length);
  writeU32(bytes, at + 4, referenceFlag + value.length + 1);
  writeText(bytes, at + WAL_ROW_HEADER_BYTES, key);
  const keyEnd = at + WAL_ROW_HEADER_BYTES + key.length;
  writeU32(bytes, keyEnd, valueAt);
  writeU32(bytes, keyEnd + 4, crc32(value));
  return keyEnd + WAL_REFERENCE_BYTES;
}

/** Returns true if `value` has the checksum of the reference whose key ends at `keyEnd`. */
export function matchesReference(payload: Uint8Array, keyEnd: number, value: Uint8Array): boolean {
  return crc32(value) === readU32(payload, keyEnd + 4);
}

/** Values up to this length are inlined in SSTables. Longer ones are replaced by a pointer and a checksum. */
export const INLINE_VALUE_BYTES_MAX = 256;

/**
 * Calls `visit` for each row of a commit, with the offsets of its key and the value length, or -1 for a deletion. The value
 * follows the key, unless `reference` gives its file offset.
 */
export function readWalRows(
  payload: Uint8Array,
  visit: (keyAt: number, keyEnd: number, length: number, reference: number | undefined) => void,
): void {
  let at = 0;
  while (at < payload.length) {
    const keyLength = readU32(payload, at);
    const length = readU32(payload, at + 4) - 1;
    const keyAt = at + WAL_ROW_HEADER_BYTES;
    const keyEnd = keyAt + keyLength;
    if (length < referenceFlag) {
      visit(keyAt, keyEnd, length, undefined);
      at = keyEnd + Math.max(0, length);
    } else {
      visit(keyAt, keyEnd, length - referenceFlag, readU32(payload, keyEnd));
      at = keyEnd + WAL_REFERENCE_BYTES;
    }
  }
}

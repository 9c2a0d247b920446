/**
 * The WAL file format. The first frame records the store id and where the previous WAL file ended. Every
 * later frame is one atomic commit. A row is the key length (4 bytes), the value length plus one (4 bytes; 0
 * for a deletion), the key and the value.
 */

import { readU32, readU48, writeU32, writeU48 } from '../base/bytes.ts';
import { copyBytes } from '../base/slab.ts';
import type { DiskFile } from '../ports/disk.ts';
import type { StorageWrite } from '../ports/storage.ts';
import { FRAME_KIND, frameBytes, readFrame, saltOf } from './frame.ts';

export const WAL_ROW_HEADER_BYTES = 8;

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

/** Values up to this length are inlined in SSTables. Longer ones are replaced by a pointer and a checksum. */
export const INLINE_VALUE_BYTES_MAX = 256;

/**
 * Calls `visit` for each row of a commit, with the offsets of its key and value (which are adjacent) and the
 * value length, or -1 for a deletion.
 */
export function readWalRows(
  payload: Uint8Array,
  visit: (keyAt: number, at: number, length: number) => void,
): void {
  let at = 0;
  while (at < payload.length) {
    const keyLength = readU32(payload, at);
    const length = readU32(payload, at + 4) - 1;
    const valueAt = at + WAL_ROW_HEADER_BYTES + keyLength;
    visit(at + WAL_ROW_HEADER_BYTES, valueAt, length);
    at = valueAt + Math.max(0, length);
  }
}

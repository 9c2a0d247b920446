/**
 * The WAL file format. The first frame records the store id and where the previous WAL file ended. Every
 * later frame is one atomic commit. A row is the key length (4 bytes), the value length plus one (4 bytes; 0
 * for a deletion), the key and the value.
 */

import { readU32, readU48, writeU32, writeU48 } from '../base/bytes.ts';
import type { DiskFile } from '../ports/disk.ts';
import type { StorageWrite } from '../ports/storage.ts';
import { FRAME_KIND, frameBytes, readFrame, saltOf } from './frame.ts';

export const LOG_ROW_BYTES = 8;

/** The end position of a WAL file. */
export interface LogEnd {
  readonly log: number;
  /** The end offset and the number of its last commit. */
  readonly bytes: number;
  readonly commit: number;
}

export const LOG_HEAD_BYTES = 22;
/** The offset of the first commit. */
export const LOG_BEGIN: number = frameBytes(LOG_HEAD_BYTES);

/** The header's salt omits the store id, so that the header can be read before the id is known. */
export function logHeadSalt(log: number): number {
  return saltOf(0, log);
}

export function writeLogHead(bytes: Uint8Array, at: number, store: number, end: LogEnd): void {
  writeU32(bytes, at + 18, store);
  writeU48(bytes, at, end.log);
  writeU48(bytes, at + 6, end.bytes);
  writeU48(bytes, at + 12, end.commit);
}

export interface LogHead {
  /** Where the previous WAL file ended. */
  readonly before: LogEnd;
  readonly store: number;
  /** The number of the first commit. */
  readonly commit: number;
}

/** Returns undefined if the header is damaged. */
export function readLogHead(file: DiskFile, log: number): LogHead | undefined {
  const frame = readFrame(file, 0, LOG_BEGIN, logHeadSalt(log));
  if (frame?.kind !== FRAME_KIND.logHead) return undefined;
  const { payload, number } = frame;
  const before = { log: readU48(payload, 0), bytes: readU48(payload, 6), commit: readU48(payload, 12) };
  return { before, store: readU32(payload, 18), commit: number };
}

export function logRowBytes({ key, value }: StorageWrite): number {
  return LOG_ROW_BYTES + key.length + (value?.length ?? 0);
}

/** Encodes a row, and returns its end offset. */
export function writeLogRow(bytes: Uint8Array, at: number, { key, value }: StorageWrite): number {
  writeU32(bytes, at, key.length);
  writeU32(bytes, at + 4, value === undefined ? 0 : value.length + 1);
  let to = at + LOG_ROW_BYTES;
  for (let i = 0; i < key.length; i++) bytes[to++] = key.charCodeAt(i);
  if (value === undefined) return to;
  bytes.set(value, to);
  return to + value.length;
}

/** Values up to this length are inlined in SSTables. Longer ones are replaced by a pointer and a checksum. */
export const VALUE_BYTES_BESIDE = 256;

/**
 * Calls `visit` for each row of a commit, with the offsets of its key and value (which are adjacent) and the
 * value length, or -1 for a deletion.
 */
export function readLogRows(
  payload: Uint8Array,
  tell: (keyAt: number, at: number, length: number) => void,
): void {
  let at = 0;
  while (at < payload.length) {
    const keyLength = readU32(payload, at);
    const length = readU32(payload, at + 4) - 1;
    const valueAt = at + LOG_ROW_BYTES + keyLength;
    tell(at + LOG_ROW_BYTES, valueAt, length);
    at = valueAt + Math.max(0, length);
  }
}

/**
 * How commits lie in a log. A log begins with a frame that tells how the one before it ended, and which store it belongs to. Each frame after it is a commit:
 * all its rows count, or none. A row is the length of its key, the length of its value plus one (0: the key is deleted), 4 bytes
 * each, the key and the value.
 */

import { readU32, readU48, writeU32, writeU48 } from '../base/bytes.ts';
import type { DiskFile } from '../ports/disk.ts';
import type { StorageWrite } from '../ports/storage.ts';
import { FRAME_KIND, frameBytes, readFrame, saltOf } from './frame.ts';

export const LOG_ROW_BYTES = 8;

/** How a log ended. */
export interface LogEnd {
  readonly log: number;
  /** Where its last commit ends, and the number of that commit. */
  readonly bytes: number;
  readonly commit: number;
}

export const LOG_HEAD_BYTES = 22;
/** Where the first commit begins. */
export const LOG_BEGIN: number = frameBytes(LOG_HEAD_BYTES);

/** The head can be read before it is known which store it is. */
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
  /** How the log before ended. */
  readonly before: LogEnd;
  readonly store: number;
  /** The number of the first commit. */
  readonly commit: number;
}

/** Undefined if the head is damaged. */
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

/** @returns where the row ends */
export function writeLogRow(bytes: Uint8Array, at: number, { key, value }: StorageWrite): number {
  writeU32(bytes, at, key.length);
  writeU32(bytes, at + 4, value === undefined ? 0 : value.length + 1);
  let to = at + LOG_ROW_BYTES;
  for (let i = 0; i < key.length; i++) bytes[to++] = key.charCodeAt(i);
  if (value === undefined) return to;
  bytes.set(value, to);
  return to + value.length;
}

/** Values up to this length lie beside their keys in key tables; of longer ones the checksum is kept. */
export const VALUE_BYTES_BESIDE = 256;

/**
 * Tells each row of a commit: where its key and its value lie in the payload, the one right before the other, and the length of the
 * value or -1 if the key is deleted.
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

/**
 * Rebuilds the memtable of a full WAL file for the worker that flushes it. The worker rereads the file from
 * the page cache, because copying the memtable would block the main thread for milliseconds, and shared
 * memory is freed only after both threads have collected garbage.
 */

import { byteString, bytesOf } from '../base/bytes.ts';
import { KeyWords } from '../base/key-words.ts';
import type { DiskFile } from '../ports/disk.ts';
import { FRAME_HEAD_BYTES, FRAME_KIND, openFrame, readPart, saltOf } from './frame.ts';
import type { Job } from './job.ts';
import { LOG_BEGIN, type LogEnd, readLogRows } from './log-format.ts';
import { Memtable } from './memtable.ts';
import type { LogRow } from './worker-port.ts';

const pieceBytes = 256 * 1024;
/** Bytes read or checksummed per unit of job cost. */
const bytesPerCost = 2048;

/**
 * Reads a WAL file into a memtable, verifying every commit.
 * @param memory a buffer at least as long as the file
 * @returns undefined if the file is damaged
 */
export function* readFullLog(
  file: DiskFile,
  store: number,
  end: LogEnd,
  memory: Uint8Array,
): Job<Memtable | undefined> {
  for (let at = LOG_BEGIN; at < end.bytes; at += pieceBytes) {
    const piece = memory.subarray(at, Math.min(end.bytes, at + pieceBytes));
    if (!readPart(file, at, piece)) return undefined;
    yield piece.length / bytesPerCost;
  }
  const memtable = emptyMemtable(store, end);
  const whole = { bytes: memory, base: 0 };
  const salt = saltOf(store, end.log);
  let cost = 0;
  for (let at = LOG_BEGIN; at < end.bytes; ) {
    const frame = openFrame(memory, at, end.bytes, salt, at);
    if (frame?.kind !== FRAME_KIND.commit) return undefined;
    const base = at + FRAME_HEAD_BYTES;
    readLogRows(frame.payload, (keyAt, valueAt, length) => {
      memtable.put(byteString(memory, base + keyAt, base + valueAt), whole, base + valueAt, length);
      cost++;
    });
    cost += frame.payload.length / bytesPerCost;
    at = frame.end;
    if (cost < 50) continue;
    yield cost;
    cost = 0;
  }
  return memtable;
}

/** Exports a memtable as plain data, to flush it when its WAL file is damaged. */
export function logRowsOf(memtable: Memtable): LogRow[] {
  return Array.from({ length: memtable.size }, (_, row) => ({
    key: memtable.keyOf(row),
    value: memtable.valueOf(row),
    at: memtable.placeOf(row),
  }));
}

/** The inverse of `logRowsOf`. */
export function memtableOf(rows: readonly LogRow[], store: number, end: LogEnd): Memtable {
  const memtable = emptyMemtable(store, end);
  for (const { key, value, at } of rows) {
    const bytes = new Uint8Array(key.length + (value?.length ?? 0));
    bytes.set(bytesOf(key));
    if (value !== undefined) bytes.set(value, key.length);
    memtable.put(key, { bytes, base: at - key.length }, key.length, value?.length ?? -1);
  }
  return memtable;
}

/** The store id is random and unknown to clients, so it can seed the hash. */
function emptyMemtable(store: number, { log }: LogEnd): Memtable {
  return new Memtable(log, new KeyWords(store, log));
}

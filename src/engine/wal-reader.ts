/**
 * Rebuilds the memtable of a full WAL file for the worker that flushes it. The worker rereads the file from
 * the page cache, because copying the memtable would block the main thread for milliseconds, and shared
 * memory is freed only after both threads have collected garbage.
 */

import { byteString, bytesOf } from '../base/bytes.ts';
import { PackedKey } from '../base/packed-key.ts';
import type { DiskFile } from '../ports/disk.ts';
import { FRAME_HEADER_BYTES, FRAME_KIND, parseFrame, readOrZero, saltOf } from './frame.ts';
import type { Job } from './job.ts';
import { Memtable } from './memtable.ts';
import { permanentBuffer } from './wal-buffers.ts';
import { readWalRows, WAL_FIRST_COMMIT_OFFSET, type WalEnd } from './wal-format.ts';
import type { WalRow } from './worker-port.ts';

const readChunkBytes = 256 * 1024;
/** Bytes read or checksummed per unit of job cost. */
const bytesPerCost = 2048;

/**
 * Reads a WAL file into a memtable, verifying every commit.
 * @param memory a buffer at least as long as the file
 * @returns undefined if the file is damaged
 */
export function* readWalFile(
  file: DiskFile,
  store: number,
  end: WalEnd,
  memory: Uint8Array,
): Job<Memtable | undefined> {
  for (let at = WAL_FIRST_COMMIT_OFFSET; at < end.bytes; at += readChunkBytes) {
    const chunk = memory.subarray(at, Math.min(end.bytes, at + readChunkBytes));
    if (!readOrZero(file, at, chunk)) return undefined;
    yield chunk.length / bytesPerCost;
  }
  const memtable = emptyMemtable(store, end);
  const buffer = permanentBuffer(memory, 0);
  const salt = saltOf(store, end.log);
  let cost = 0;
  for (let at = WAL_FIRST_COMMIT_OFFSET; at < end.bytes; ) {
    const frame = parseFrame(memory, at, end.bytes, salt, at);
    if (frame?.kind !== FRAME_KIND.commit) return undefined;
    const base = at + FRAME_HEADER_BYTES;
    readWalRows(frame.payload, (keyAt, valueAt, length) => {
      memtable.put(byteString(memory, base + keyAt, base + valueAt), buffer, base + valueAt, length);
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
export function walRowsOf(memtable: Memtable): WalRow[] {
  return Array.from({ length: memtable.size }, (_, row) => ({
    key: memtable.keyOf(row),
    value: memtable.valueOf(row),
    at: memtable.walOffsetOf(row),
  }));
}

/** The inverse of `walRowsOf`. */
export function memtableOf(rows: readonly WalRow[], store: number, end: WalEnd): Memtable {
  const memtable = emptyMemtable(store, end);
  for (const { key, value, at } of rows) {
    const bytes = new Uint8Array(key.length + (value?.length ?? 0));
    bytes.set(bytesOf(key));
    if (value !== undefined) bytes.set(value, key.length);
    memtable.put(key, permanentBuffer(bytes, at - key.length), key.length, value?.length ?? -1);
  }
  return memtable;
}

/** The store id is random and unknown to clients, so it can seed the hash. */
function emptyMemtable(store: number, { log }: WalEnd): Memtable {
  return new Memtable(log, new PackedKey(store, log));
}

/**
 * Memtable flush: writes the rows of a full WAL file to SSTables. Large values stay in place, and the WAL
 * file becomes a value log file. In a large store, where values are long-lived, they are instead rewritten
 * compressed and in key order. A few values in a file that is mostly garbage are rewritten too, uncompressed,
 * because garbage collection would otherwise read the file again to move them.
 */

import type { ByteString } from '../base/bytes.ts';
import { crc32 } from '../base/crc32.ts';
import type { FlushRows } from './flush-rows.ts';
import { LiveAccounting } from './live-accounting.ts';
import type { TreeInfo } from './manifest.ts';
import { RunWriter } from './run-writer.ts';
import { sequentialFinder } from './sorted-run.ts';
import { READ_COST, type Task } from './task.ts';
import type { TaskContext } from './task-context.ts';
import { ValueLogWriter } from './value-log-writer.ts';
import { INLINE_VALUE_BYTES_MAX, type WalEnd } from './wal-format.ts';

export type IsCounted = (key: ByteString, value: Uint8Array) => boolean;

export interface FlushInput {
  readonly rows: FlushRows;
  readonly end: WalEnd;
  readonly isCounted: IsCounted;
  /** Rewrite large values instead of leaving them in the WAL file. */
  readonly isLarge: boolean;
}

/** A WAL file becomes a value log file only if this share of it is live. */
const keptShareMin = 1 / 8;

/** The task yields after this many rows, or block reads. */
const rowsPerYield = 16;
const readsPerYield = 4;

export function* flushMemtable(
  context: TaskContext,
  { rows, end, isCounted, isLarge }: FlushInput,
): Task<TreeInfo> {
  const { tree, files, compression, tableBytes, host } = context;
  const accounting = new LiveAccounting(tree);
  const run = new RunWriter(files, tableBytes);
  const liveBytes = rows.separatedBytes;
  const isRewritten = isLarge || (liveBytes > 0 && liveBytes < end.bytes * keptShareMin);
  const codec = isLarge ? compression : undefined;
  const valueLog = isRewritten ? new ValueLogWriter(files, codec, accounting, tableBytes) : undefined;
  const find = sequentialFinder(yield* context.tables.open(tree.runs), host.store);
  let count = 0;
  let reads = host.fileReads;
  for (let slice = yield* rows.nextSlice(); slice.length > 0; slice = yield* rows.nextSlice()) {
    for (const row of slice) {
      const key = rows.keyOf(row);
      const value = rows.valueOf(row);
      const old = find(key);
      if (old !== undefined) accounting.drop(key, old);
      // Drop a deletion marker that shadows nothing.
      if (value !== undefined || old?.isDeleted === false) {
        const counted = value !== undefined && isCounted(key, value) ? 1 : 0;
        if (valueLog !== undefined) yield* valueLog.add({ key, value, counted });
        else {
          const isSeparated = value !== undefined && value.length > INLINE_VALUE_BYTES_MAX;
          const at = rows.walOffsetOf(row);
          const pointer = isSeparated ? { file: end.log, at, check: crc32(value), frameBytes: 0 } : undefined;
          const bytes = run.add(key, value, pointer, counted);
          if (value !== undefined) accounting.add(key, value.length, bytes, counted, pointer?.file);
        }
      }
      const read = host.fileReads - reads;
      if (++count < rowsPerYield && read < readsPerYield) continue;
      yield count * 4 + read * READ_COST;
      count = 0;
      reads = host.fileReads;
      yield* (valueLog ?? run).drain();
    }
  }
  const { tables, valueLogFiles } =
    valueLog === undefined ? { tables: yield* run.finish(), valueLogFiles: [] } : yield* valueLog.finish();
  const log = { number: end.log, isWal: true, bytes: end.bytes, rowBytes: end.bytes, liveBytes: 0 };
  return {
    ...accounting.treeWith(tables, [log, ...valueLogFiles]),
    lastFlushedWal: end.log,
    lastFlushedCommit: end.commit,
  };
}

/**
 * Memtable flush: writes the rows of a full WAL file to SSTables. Large values stay in place, and the WAL
 * file becomes a value log file. In a large store, where values are long-lived, they are instead rewritten
 * compressed and in key order.
 */

import type { ByteString } from '../base/bytes.ts';
import { crc32 } from '../base/crc32.ts';
import { Balance } from './balance.ts';
import { ColdWriter } from './cold-writer.ts';
import { type Job, READ_COST } from './job.ts';
import type { JobContext } from './job-context.ts';
import { type LogEnd, VALUE_BYTES_BESIDE } from './log-format.ts';
import type { TreeInfo } from './manifest.ts';
import type { Memtable } from './memtable.ts';
import { finderOf } from './run.ts';
import { RunWriter } from './run-writer.ts';

export type IsCounted = (key: ByteString, value: Uint8Array) => boolean;

export interface FlushInput {
  readonly memtable: Memtable;
  readonly end: LogEnd;
  readonly isCounted: IsCounted;
  /** Rewrite large values instead of leaving them in the WAL file. */
  readonly isLarge: boolean;
}

/** The job yields after this many rows, or block reads. */
const rowsEach = 16;
const readsEach = 4;

export function* flush(
  context: JobContext,
  { memtable, end, isCounted, isLarge }: FlushInput,
): Job<TreeInfo> {
  const { tree, files, compression, tableBytes, host } = context;
  const balance = new Balance(tree);
  const run = new RunWriter(files, tableBytes);
  const cold = isLarge ? new ColdWriter(files, compression, balance, tableBytes) : undefined;
  const find = finderOf(yield* context.tables.open(tree.runs), host.store);
  let rows = 0;
  let reads = host.fileReads;
  for (const cursor = memtable.cursor('', 'forward'); cursor.key !== undefined; cursor.next()) {
    const { key, row, value } = cursor;
    const old = find(key);
    if (old !== undefined) balance.drop(key, old);
    // Drop a deletion marker that shadows nothing.
    if (value !== undefined || old?.isDeleted === false) {
      const counted = value !== undefined && isCounted(key, value) ? 1 : 0;
      if (cold !== undefined) yield* cold.add({ key, value, counted });
      else {
        const isApart = value !== undefined && value.length > VALUE_BYTES_BESIDE;
        const at = memtable.placeOf(row);
        const place = isApart ? { file: end.log, at, check: crc32(value), frameBytes: 0 } : undefined;
        const bytes = run.add(key, value, place, counted);
        if (value !== undefined) balance.add(key, value.length, bytes, counted, place?.file);
      }
    }
    const read = host.fileReads - reads;
    if (++rows < rowsEach && read < readsEach) continue;
    yield rows * 4 + read * READ_COST;
    rows = 0;
    reads = host.fileReads;
    yield* (cold ?? run).drain();
  }
  const { tables, valueFiles } =
    cold === undefined ? { tables: yield* run.finish(), valueFiles: [] } : yield* cold.finish();
  const log = { number: end.log, isLog: true, bytes: end.bytes, rowBytes: end.bytes, liveBytes: 0 };
  return {
    ...balance.treeWith(tables, [log, ...valueFiles]),
    logFlushed: end.log,
    commitFlushed: end.commit,
  };
}

/**
 * Bulk load: fills an empty store from sorted rows, bypassing the WAL. Each chunk is durable once installed,
 * so an interrupted load resumes after the last stored key.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import type { Disk } from '../ports/disk.ts';
import type { Random } from '../ports/random.ts';
import type { StorageEntry } from '../ports/storage.ts';
import { OutputFiles } from './file-output.ts';
import type { IsCounted } from './flush.ts';
import { LiveAccounting } from './live-accounting.ts';
import type { LsmTree } from './lsm-tree.ts';
import { successorOf } from './range-reader.ts';
import { openStore } from './recovery.ts';
import type { Task } from './task.ts';
import type { Compression } from './value-log-file.ts';
import { ValueLogWriter } from './value-log-writer.ts';

export interface BulkLoadOptions {
  readonly disk: Disk;
  readonly random: Random;
  readonly compression: Compression;
  readonly isCounted: IsCounted;
  /** Reads the next rows in key order, starting at `from`; none at the end. */
  readonly read: (
    from: ByteString,
    done: (error: CodedError | undefined, rows: readonly StorageEntry[]) => void,
  ) => void;
  /** The target size of a chunk, in key and value bytes. */
  readonly chunkBytes: number;
  /** Called with the last key of each installed chunk. */
  readonly onChunk: (last: ByteString) => void;
}

/** Loads the store and closes it. */
export function* bulkLoad(options: BulkLoadOptions): Task {
  const { disk, random, compression } = options;
  const { tree, durable, finishRecovery } = openStore(disk, random, {
    compression,
    cacheBytes: 0,
    onLoss: () => {},
  });
  let files: OutputFiles | undefined;
  try {
    yield* finishRecovery();
    yield (done) => durable.sync(done);
    let from: ByteString | undefined = resumeKey(tree);
    while (from !== undefined) {
      files = new OutputFiles(disk, tree.store, tree.fileNumberLeast);
      from = yield* loadChunk(tree, files, from, options);
      files.close();
    }
    yield (done) => disk.syncNames(done);
  } finally {
    files?.close();
    tree.close();
    durable.file.close();
  }
}

/** Returns the key at which to resume an earlier load. */
function resumeKey(tree: LsmTree): ByteString {
  const [run] = tree.state.runs;
  let last = run?.tables.at(-1)?.firstKey;
  if (run === undefined || last === undefined) return '';
  for (const cursor = run.cursor(last, true); cursor.key !== undefined; cursor.next()) last = cursor.key;
  return successorOf(last);
}

/** Loads one chunk. Returns the start key of the next one, or undefined at the end. */
function* loadChunk(
  tree: LsmTree,
  files: OutputFiles,
  start: ByteString,
  { read, isCounted, chunkBytes, onChunk }: BulkLoadOptions,
): Task<ByteString | undefined> {
  const before = tree.info;
  const accounting = new LiveAccounting(before);
  const writer = new ValueLogWriter(files, tree.compression, accounting, chunkBytes / 4);
  let from: ByteString | undefined = start;
  let last = start;
  let bytes = 0;
  while (from !== undefined && bytes < chunkBytes) {
    let rows: readonly StorageEntry[] = [];
    const at: ByteString = from;
    yield (done) =>
      read(at, (error, found) => {
        rows = found;
        done(error);
      });
    for (const { key, value } of rows) {
      bytes += key.length + value.length;
      yield* writer.add({ key, value, counted: isCounted(key, value) ? 1 : 0 });
    }
    last = rows.at(-1)?.key ?? last;
    from = rows.length === 0 ? undefined : successorOf(last);
  }
  const { tables, valueLogFiles } = yield* writer.finish();
  if (tables.length === 0) return undefined;
  const runs = [{ from: '', tables: [...(before.runs[0]?.tables ?? []), ...tables] }];
  yield* tree.install({ ...accounting.treeWith([], valueLogFiles), runs });
  onChunk(last);
  return from;
}

/**
 * Bulk load: fills an empty store from sorted rows, bypassing the WAL. Each chunk is durable once installed,
 * so an interrupted load resumes after the last stored key.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import type { Disk } from '../ports/disk.ts';
import type { Random } from '../ports/random.ts';
import type { StorageEntry } from '../ports/storage.ts';
import { Balance } from './balance.ts';
import { ColdWriter } from './cold-writer.ts';
import { FileMaker } from './file-output.ts';
import type { IsCounted } from './flush.ts';
import type { Job } from './job.ts';
import type { Tree } from './lsm-tree.ts';
import { after } from './reader.ts';
import { openStore } from './recovery.ts';
import type { Compression } from './value-file.ts';

export interface LoadOptions {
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
  readonly pieceBytes: number;
  /** Called with the last key of each installed chunk. */
  readonly onPiece: (last: ByteString) => void;
}

/** Loads the store and closes it. */
export function* load(options: LoadOptions): Job {
  const { disk, random, compression } = options;
  const { tree, durable, tidy } = openStore(disk, random, {
    compression,
    cacheBytes: 0,
    onLoss: () => {},
  });
  let files: FileMaker | undefined;
  try {
    yield* tidy();
    yield (done) => durable.sync(done);
    let from: ByteString | undefined = keyBehind(tree);
    while (from !== undefined) {
      files = new FileMaker(disk, tree.store, tree.fileNumberLeast);
      from = yield* loadPiece(tree, files, from, options);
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
function keyBehind(tree: Tree): ByteString {
  const last = tree.state.runs[0]?.cursor('\xff\xff', 'backward').key;
  return last === undefined ? '' : after(last);
}

/** Loads one chunk. Returns the start key of the next one, or undefined at the end. */
function* loadPiece(
  tree: Tree,
  files: FileMaker,
  start: ByteString,
  { read, isCounted, pieceBytes, onPiece }: LoadOptions,
): Job<ByteString | undefined> {
  const before = tree.info;
  const balance = new Balance(before);
  const writer = new ColdWriter(files, tree.compression, balance, pieceBytes / 4);
  let from: ByteString | undefined = start;
  let last = start;
  let bytes = 0;
  while (from !== undefined && bytes < pieceBytes) {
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
    from = rows.length === 0 ? undefined : after(last);
  }
  const { tables, valueFiles } = yield* writer.finish();
  if (tables.length === 0) return undefined;
  const runs = [{ from: '', tables: [...(before.runs[0]?.tables ?? []), ...tables] }];
  yield* tree.install({ ...balance.treeWith([], valueFiles), runs });
  onPiece(last);
  return from;
}

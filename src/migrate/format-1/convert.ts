/**
 * Converts a LevelDB database (data format 1) by copying its rows to a new store. The original files are
 * kept.
 *
 * The copy is built in a directory named after the database's last commit. An interrupted conversion
 * therefore resumes, unless the old release has written since. The directory is renamed into place when it is
 * complete.
 */

import { existsSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { blockCompression } from '../../adapters/storage/block-compression.ts';
import { DirectoryDisk, freeBytesOf } from '../../adapters/storage/disk-directory.ts';
import { storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { syncPath } from '../../adapters/storage/durable-file.ts';
import { writeLoss } from '../../adapters/storage/loss-marker.ts';
import { makePrivateDirectory } from '../../adapters/storage/private-files.ts';
import { CodedError } from '../../base/errors.ts';
import { bulkLoad } from '../../engine/bulk-load.ts';
import type { IsCounted } from '../../engine/flush.ts';
import type { Task } from '../../engine/task.ts';
import type { Log } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import { LEVELDB_FILES, type LevelDbReader, levelDbDirectory } from './database.ts';

export interface ConvertOptions {
  readonly dataDir: string;
  readonly database: LevelDbReader;
  readonly random: Random;
  readonly log: Log;
  readonly isCounted: IsCounted;
  /** Skip unreadable data and record the loss, instead of failing. */
  readonly acceptLoss: boolean;
}

const draftPrefix = 'store-of-commit-';
const chunkBytes = 32 * 1024 * 1024;
/** Milliseconds between progress log lines. */
const progressIntervalMs = 5000;
/** Milliseconds of work before yielding to signals and timers. */
const sliceMs = 20;

/**
 * Runs the conversion.
 * @throws CodedError `storage-full` if the copy does not fit (it is then deleted); `corrupt` if data is
 *   unreadable and `acceptLoss` is not set
 */
export async function convert(options: ConvertOptions): Promise<void> {
  const { dataDir, database, random, log, isCounted, acceptLoss } = options;
  const rows = levelDbDirectory(dataDir);
  const draftName = `${draftPrefix}${database.commit}`;
  const draft = join(dataDir, draftName);
  for (const name of readdirSync(dataDir)) {
    if (name.startsWith(draftPrefix) && name !== draftName) rmSync(join(dataDir, name), { recursive: true });
  }
  const bytes = bytesOf(rows);
  const isResumed = existsSync(draft);
  makePrivateDirectory(draft);
  if (freeBytesOf(dataDir) + bytesOf(draft) < bytes) throw noSpace(rows, bytes, draft);
  const began = performance.now();
  let reportedAt = began;
  let percent = 0;
  const originalsNotice = `the files of the earlier release stay in ${rows} and ${LEVELDB_FILES[0]}`;
  log.write('info', 'storage-conversion-began', {
    megabytes: megabytes(bytes),
    meaning: `this release uses a new data format; ${originalsNotice}`,
  });
  const job = bulkLoad({
    disk: new DirectoryDisk(draft),
    random,
    compression: blockCompression,
    isCounted,
    chunkBytes,
    read: (from, done) => {
      database.read(from).then(
        (entries) => done(undefined, entries),
        (error: unknown) => done(error as CodedError, []),
      );
    },
    onChunk: (last) => {
      if (performance.now() - reportedAt < progressIntervalMs) return;
      reportedAt = performance.now();
      database.bytesBelow(last).then(
        (below) => {
          percent = Math.max(percent, Math.min(99, Math.floor((100 * below) / Math.max(1, bytes))));
          log.write('info', 'storage-conversion', { percent });
        },
        () => {},
      );
    },
  });
  try {
    await runToCompletion(job);
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'storage-full') throw error;
    throw noSpace(rows, bytes, draft);
  }
  if (isResumed) await database.check();
  if (database.damage !== undefined && !acceptLoss) {
    // The database will be quarantined or accepted as it is; in neither case is this copy used.
    rmSync(draft, { recursive: true });
    throw new CodedError('corrupt', 'none', database.damage);
  }
  const loss = database.loss ?? database.damage;
  if (loss !== undefined) writeLoss(dataDir, { isCertain: true, description: loss });
  renameSync(draft, storeDirectory(dataDir));
  syncPath(dataDir);
  log.write('info', 'storage-converted', {
    seconds: Math.round((performance.now() - began) / 1000),
    megabytes: megabytes(bytesOf(storeDirectory(dataDir))),
    meaning:
      `${originalsNotice}: delete them when you are sure that you will not roll back; a node that is rolled back ` +
      'has only the data written before this conversion, plus what it receives from other replicas',
  });
}

function noSpace(rows: string, bytes: number, draft: string): CodedError {
  rmSync(draft, { recursive: true, force: true });
  return new CodedError(
    'storage-full',
    'none',
    `this release uses a new data format, and there is no space for a copy of ${rows} (about ` +
      `${megabytes(bytes)} MB); nothing was changed: free some space and start again; or, if other nodes ` +
      `hold these rows too, delete that folder and ${LEVELDB_FILES[0]} beside it, and this node rebuilds ` +
      'from them',
  );
}

function megabytes(bytes: number): number {
  return Math.ceil(bytes / 1e6);
}

function bytesOf(directory: string): number {
  if (!existsSync(directory)) return 0;
  return readdirSync(directory).reduce((sum, name) => sum + statSync(join(directory, name)).size, 0);
}

/** Runs a job to completion. @throws the job's error */
async function runToCompletion(job: Task): Promise<void> {
  let failure: unknown;
  let until = performance.now() + sliceMs;
  for (;;) {
    const { done, value } = failure === undefined ? job.next() : job.throw(failure);
    failure = undefined;
    if (done === true) return;
    if (typeof value === 'function') {
      await new Promise<void>((resolve) =>
        value((error) => {
          failure = error;
          resolve();
        }),
      );
    } else if (performance.now() > until) {
      await new Promise((resolve) => setImmediate(resolve));
      until = performance.now() + sliceMs;
    }
  }
}

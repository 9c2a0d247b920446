/**
 * The interface to the background worker, which runs memtable flushes, compactions and value-log GC. It runs
 * one task at a time, and each task produces the next tree state.
 *
 * Tasks and reports are plain data, so they can cross threads. The threads share only immutable files. This
 * port is private to the engine, and is therefore not in `src/ports/`.
 */

import type { ByteString } from '../base/bytes.ts';
import type { ErrorCode } from '../base/errors.ts';
import type { CompactionWindow } from './compaction.ts';
import type { TreeInfo, ValueLogFileInfo } from './manifest.ts';
import type { DamagedBlock } from './sstable.ts';
import type { WalEnd } from './wal-format.ts';

export interface TaskWorker {
  /**
   * Starts a task; the previous one must have ended. Reports arrive in order in later iterations, ending with
   * a `TaskResult`.
   */
  run(input: TaskInput, onReport: (report: WorkerReport) => void): void;
  /**
   * Aborts the current task without further reports. No file is created after `done`, and no calls may
   * follow.
   */
  close(done: () => void): void;
}

/** The newest row of a key in a WAL file. */
export interface WalRow {
  readonly key: ByteString;
  /** The offset in the WAL file at which the key ends. */
  readonly keyEnd: number;
  /** Undefined for a deletion. */
  readonly value: Uint8Array | undefined;
  /** The value's offset in the WAL file. */
  readonly at: number;
}

/** Where the rows of a memtable lie in its WAL file. Each array has one element for each row. */
export interface RowLocations {
  /** The offsets of the values. */
  readonly offsets: Uint32Array;
  /** The offsets at which the keys end. They differ from `offsets` only for references. */
  readonly keyEnds: Uint32Array;
  readonly keyLengths: Uint32Array;
  /** -1 for a deletion. */
  readonly valueLengths: Int32Array;
}

export type TaskSpec =
  /** Flushes a durable WAL file. Its rows are read from the file unless `rows` is given. */
  | {
      readonly kind: 'flush';
      readonly end: WalEnd;
      readonly locations: RowLocations;
      readonly rows?: readonly WalRow[];
    }
  | { readonly kind: 'compact'; readonly window: CompactionWindow }
  | { readonly kind: 'value-log-gc'; readonly victims: readonly ValueLogFileInfo[] };

export interface TaskInput {
  readonly spec: TaskSpec;
  readonly store: number;
  /** See `largeStoreWalFiles`. */
  readonly isLarge: boolean;
  readonly tree: TreeInfo;
  /** The blocks known to be damaged. */
  readonly damaged: readonly DamagedBlock[];
  /** A number above that of every existing task file. */
  readonly fileNumberLeast: number;
  /** The target size of an SSTable. */
  readonly tableBytes: number;
  /** The size of the tree's files, plus the WAL file being flushed: an upper bound on the task's input. */
  readonly storeBytes: number;
}

export type TaskResult =
  /**
   * The new files are fsynced, but the directory is not. `damagedFiles` are value log files that GC had to
   * keep.
   */
  | { readonly kind: 'done'; readonly tree: TreeInfo; readonly damagedFiles: readonly number[] }
  /** The WAL file to flush is damaged. No file was created. */
  | { readonly kind: 'log-damaged' }
  /** A disk error. Output files may remain. */
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly message: string }
  /** The worker thread died, and the task can be retried. Output files may remain. */
  | { readonly kind: 'abandoned' };

export type WorkerReport =
  /**
   * Cost spent and bytes written since the last report. `hasMore` is false if the worker is waiting for I/O
   * or has finished.
   */
  | {
      readonly kind: 'progress';
      readonly cost: number;
      readonly bytesWritten: number;
      readonly hasMore: boolean;
    }
  /** A damaged SSTable block was found; see `SSTableHost`. */
  | { readonly kind: 'damage'; readonly table: number; readonly at: number | undefined }
  | TaskResult;

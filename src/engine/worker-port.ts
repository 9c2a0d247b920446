/**
 * The port of the worker, which flushes, merges and cleans: one task at a time, each of which makes the next state of the tree.
 *
 * Tasks and reports are plain data, so that they can go to another thread. Nothing else is shared but the files, and of these the
 * worker reads only what never changes. It is a port of the engine alone, and so stands here.
 */

import type { ByteString } from '../base/bytes.ts';
import type { ErrorCode } from '../base/errors.ts';
import type { MergeWindow } from './compaction.ts';
import type { LogEnd } from './log-format.ts';
import type { TreeInfo, ValueFileInfo } from './manifest.ts';
import type { DamagedBlock } from './sstable.ts';

export interface JobWorker {
  /** Begins a task; the one before it has ended. Reports come on later turns, in order, and the last is an `Ending`. */
  run(task: Task, tell: (report: Report) => void): void;
  /** Ends the task under way where it stands: no more is told of it. After `done` no file is made. Nothing may be called after it. */
  close(done: () => void): void;
}

/** The newest row of a key in a log. */
export interface LogRow {
  readonly key: ByteString;
  /** Undefined if the key is deleted. */
  readonly value: Uint8Array | undefined;
  /** Where the value lies in the log. */
  readonly at: number;
}

export type Work =
  /** Of a log that is durable. Its rows are read from the file, unless they are given. */
  | {
      readonly kind: 'flush';
      readonly end: LogEnd;
      readonly isLarge: boolean;
      readonly rows?: readonly LogRow[];
    }
  | { readonly kind: 'merge'; readonly window: MergeWindow }
  | { readonly kind: 'clean'; readonly victims: readonly ValueFileInfo[] };

export interface Task {
  readonly work: Work;
  readonly store: number;
  readonly tree: TreeInfo;
  /** What is known to be damaged. */
  readonly damaged: readonly DamagedBlock[];
  /** No file of a job has this number, or a greater one. */
  readonly fileNumberLeast: number;
  /** A table that is longer is followed by a new one. */
  readonly tableBytes: number;
  /** What the files of the tree take, with the log if one is flushed: a job has no more than that to read. */
  readonly storeBytes: number;
}

export type Ending =
  /** The content of the new files is durable, their names are not. `damagedFiles`: value files that could not be cleaned. */
  | { readonly kind: 'done'; readonly tree: TreeInfo; readonly damagedFiles: readonly number[] }
  /** Not all commits of the log to flush could be read; no file was made. */
  | { readonly kind: 'log-damaged' }
  /** By an error of the disk. Files may be left. */
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly message: string }
  /** The thread is gone, and a task can be given again. Files may be left. */
  | { readonly kind: 'abandoned' };

export type Report =
  /** Work was done and bytes were written since the last such report. Without `hasMore` the worker waits for the disk, or is at the end. */
  | {
      readonly kind: 'progress';
      readonly cost: number;
      readonly bytesWritten: number;
      readonly hasMore: boolean;
    }
  /** Rows of a key table are lost; see `TableHost`. */
  | { readonly kind: 'damage'; readonly table: number; readonly at: number | undefined }
  | Ending;

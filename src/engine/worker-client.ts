/**
 * The main thread's side of background tasks (memtable flush, compaction, value-log GC): sends the worker a
 * task, handles its reports, and installs the result.
 */

import { assert } from '../base/assert.ts';
import { CodedError } from '../base/errors.ts';
import type { LsmTree } from './lsm-tree.ts';
import type { UnflushedWal } from './recovery.ts';
import type { Task } from './task.ts';
import type { TaskInput, TaskResult, TaskSpec, TaskWorker } from './worker-port.ts';

export interface WorkerClientOptions {
  readonly tree: LsmTree;
  readonly worker: TaskWorker;
  /** The target size of an SSTable. */
  readonly tableBytes: number;
  /** See `largeStoreWalFiles`. */
  readonly isLarge: () => boolean;
  /** See `WriteThrottle.recordProgress`. */
  readonly onProgress: (cost: number, hasMore: boolean) => void;
}

export class WorkerClient {
  /** Bytes written by all tasks. */
  bytesWritten = 0;
  /** True if a task may have left files that were not installed. */
  hasUninstalledFiles = false;
  readonly #options: WorkerClientOptions;
  #state: 'running' | 'stopping' | 'stopped' = 'running';
  #onStopped: () => void = () => {};

  constructor(options: WorkerClientOptions) {
    this.#options = options;
  }

  /** Runs a compaction step or a value-log GC. */
  *run(spec: TaskSpec): Task {
    yield* this.#finish(yield* this.#runTask(spec));
  }

  /** Flushes the memtable of a durable WAL file. @param onInstalled called once its rows are in the tree */
  *flush({ end, memtable }: UnflushedWal, onInstalled: () => void): Task {
    const spec = { kind: 'flush', end, locations: memtable.locations() } as const;
    let result = yield* this.#runTask(spec);
    // The memtable is still intact, so flush from memory.
    if (result.kind === 'log-damaged') result = yield* this.#runTask({ ...spec, rows: memtable.walRows() });
    yield* this.#finish(result, onInstalled);
  }

  /** Deletes the output of an unfinished task. */
  *discard(): Task {
    yield* this.#options.tree.discard();
    this.hasUninstalledFiles = false;
  }

  /** Stops the worker, aborting its task. */
  stop(): void {
    if (this.#state !== 'running') return;
    this.#state = 'stopping';
    this.#options.worker.close(() => {
      this.#state = 'stopped';
      this.#onStopped();
    });
  }

  /** Calls `done` once the worker has stopped and no longer uses any file. */
  whenStopped(done: () => void): void {
    if (this.#state === 'stopped') done();
    else this.#onStopped = done;
  }

  *#runTask(spec: TaskSpec): Task<TaskResult> {
    const { tree, worker, onProgress } = this.#options;
    this.hasUninstalledFiles = true;
    let result: TaskResult | undefined;
    yield (done) =>
      worker.run(this.#inputOf(spec), (report) => {
        if (report.kind === 'damage') tree.tables.reportDamage(report.table, report.at);
        else if (report.kind === 'progress') {
          this.bytesWritten += report.bytesWritten;
          tree.bytesUninstalled += report.bytesWritten;
          onProgress(report.cost, report.hasMore);
        } else {
          result = report;
          done();
          // A thread that died has not reported that it is idle.
          onProgress(0, false);
        }
      });
    return result!;
  }

  #inputOf(spec: TaskSpec): TaskInput {
    const { tree, tableBytes } = this.#options;
    const { store, info, fileNumberLeast } = tree;
    const storeBytes = tree.bytesDisk + (spec.kind === 'flush' ? spec.end.bytes : 0);
    const damaged = tree.tables.damagedIn(info.runs);
    const isLarge = this.#options.isLarge();
    return { spec, store, isLarge, tree: info, damaged, fileNumberLeast, tableBytes, storeBytes };
  }

  *#finish(result: TaskResult, onInstalled?: () => void): Task {
    const { tree } = this.#options;
    assert(result.kind !== 'log-damaged', 'a flush from memory does not read the WAL');
    if (result.kind === 'failed') throw new CodedError(result.code, 'unknown', result.message);
    // The work is still due, so it will be scheduled again.
    if (result.kind === 'abandoned') return;
    for (const number of result.damagedFiles) tree.damagedFiles.add(number);
    yield* tree.install(result.tree, onInstalled);
    this.hasUninstalledFiles = false;
  }
}

/**
 * Runs background tasks on the current thread, in small steps across event-loop iterations. The worker thread
 * uses this class too (`src/adapters/storage/engine-thread.ts`), so the simulation exercises the same tasks
 * and messages.
 */

import { assert } from '../base/assert.ts';
import { CodedError } from '../base/errors.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import { Cache } from './cache.ts';
import { compact } from './compaction.ts';
import { fileName, OutputFiles } from './file-output.ts';
import { flushMemtable, type IsCounted } from './flush.ts';
import { FlushRows, loadWalFile, restoreWalRows } from './flush-rows.ts';
import { valueLogFileName } from './manifest.ts';
import type { SSTableHost } from './sstable.ts';
import { SSTABLE_BLOCK_BYTES } from './sstable-row.ts';
import { TableCache } from './table-cache.ts';
import { type Task, TaskRunner } from './task.ts';
import type { TaskContext } from './task-context.ts';
import { type Compression, ValueLogFile } from './value-log-file.ts';
import { valueLogGc } from './value-log-gc.ts';
import type { WalEnd } from './wal-format.ts';
import type { TaskInput, TaskResult, TaskWorker, WorkerReport } from './worker-port.ts';

export interface LocalWorkerOptions {
  readonly disk: Disk;
  readonly compression: Compression;
  readonly isCounted: IsCounted;
  /** Schedules `run` for a later event-loop iteration. */
  readonly later: (run: () => void) => void;
  /** See `TaskRunner`. */
  readonly clock?: () => number;
  /** The task cost to spend per iteration. The default is small enough to share the thread with requests. */
  readonly iterationCost?: number;
}

/** The task in progress. */
interface RunningTask {
  readonly onReport: (report: WorkerReport) => void;
  readonly files: OutputFiles;
  /** The WAL and value log files that it has open. */
  readonly opened: DiskFile[];
  /** Set until the runner takes it. */
  task: Task | undefined;
  bytesReported: number;
  result: TaskResult | undefined;
}

export class LocalWorker implements TaskWorker {
  readonly #options: LocalWorkerOptions;
  readonly #runner: TaskRunner;
  #view: Pick<TaskContext, 'host' | 'tables'> | undefined;
  #running: RunningTask | undefined;
  /** A reused buffer for reading WAL files, which avoids faulting in new pages for each. */
  #walBuffer: Uint8Array = new Uint8Array(0);

  constructor(options: LocalWorkerOptions) {
    this.#options = options;
    this.#runner = new TaskRunner(
      () => this.#takeTask(),
      (error) => this.#failed(error),
      () => this.#wake(),
      options.clock,
    );
  }

  run(input: TaskInput, onReport: (report: WorkerReport) => void): void {
    assert(this.#running === undefined, 'the worker has one task at a time');
    const files = new OutputFiles(this.#options.disk, input.store, input.fileNumberLeast);
    const running: RunningTask = {
      onReport,
      files,
      opened: [],
      task: undefined,
      bytesReported: 0,
      result: undefined,
    };
    running.task = this.#task(input, running);
    this.#running = running;
    this.#wake();
  }

  close(done: () => void): void {
    this.#runner.stop();
    this.#endTask();
    this.#view?.tables.retainOnly([]);
    this.#walBuffer = new Uint8Array(0);
    done();
  }

  #wake(): void {
    this.#options.later(() => {
      const running = this.#running;
      if (running === undefined) return;
      const { cost, hasMore } = this.#runner.step(this.#options.iterationCost ?? 500);
      const { result, files, onReport } = running;
      const bytesWritten = files.bytesWritten - running.bytesReported;
      running.bytesReported = files.bytesWritten;
      if (result === undefined && hasMore) this.#wake();
      onReport({ kind: 'progress', cost, bytesWritten, hasMore: result === undefined && hasMore });
      // The report's handler may have closed the worker.
      if (result === undefined || this.#running !== running) return;
      this.#endTask();
      onReport(result);
    });
  }

  #takeTask(): Task | undefined {
    const running = this.#running!;
    const { task } = running;
    running.task = undefined;
    return task;
  }

  #failed(error: unknown): void {
    if (!(error instanceof CodedError)) throw error;
    this.#running!.result = { kind: 'failed', code: error.code, message: error.message };
  }

  #endTask(): void {
    this.#running?.files.close();
    for (const file of this.#running?.opened ?? []) file.close();
    this.#running = undefined;
  }

  *#task({ spec, store, isLarge, tree, damaged, tableBytes }: TaskInput, running: RunningTask): Task {
    const { disk, compression, isCounted } = this.#options;
    this.#view ??= this.#viewOf(store);
    const context = { ...this.#view, tree, files: running.files, compression, tableBytes };
    context.tables.retainOnly(tree.runs);
    context.tables.markDamaged(damaged);
    const open = (name: string): DiskFile => {
      running.opened.push(disk.open(name));
      return running.opened.at(-1)!;
    };
    let result: TaskResult = { kind: 'log-damaged' };
    if (spec.kind === 'compact') {
      result = { kind: 'done', tree: yield* compact(context, spec.window), damagedFiles: [] };
    } else if (spec.kind === 'value-log-gc') {
      const victims = spec.victims.map((info) => new ValueLogFile(info, open(valueLogFileName(info)), store));
      result = { kind: 'done', ...(yield* valueLogGc(context, victims, isLarge)) };
    } else {
      const { end } = spec;
      const memory = this.#memoryFor(end, tableBytes);
      const file = spec.rows === undefined ? open(fileName('log', end.log)) : undefined;
      // The file may become a value log file, whose size is accounted as `end.bytes`. So its preallocated space is freed.
      file?.truncate(end.bytes);
      if (spec.rows !== undefined) restoreWalRows(spec.rows, memory);
      if (file === undefined || (yield* loadWalFile(file, store, end, memory))) {
        const rows = yield* FlushRows.of(memory, spec.locations);
        const next = yield* flushMemtable(context, { rows, end, isCounted, isLarge });
        result = { kind: 'done', tree: next, damagedFiles: [] };
      }
    }
    if (result.kind === 'done') context.tables.retainOnly(result.tree.runs);
    running.result = result;
  }

  #memoryFor(end: WalEnd, tableBytes: number): Uint8Array {
    // WAL file sizes vary with their last commit. Do not retain the buffer for a file of twice the normal
    // size (normal is four SSTables).
    const bytes = Math.ceil(1.1 * end.bytes);
    if (bytes > 8 * tableBytes) return new Uint8Array(end.bytes);
    // Not actually shared. V8 lets garbage grow in proportion to a thread's memory, but does not count a
    // SharedArrayBuffer.
    if (this.#walBuffer.length < end.bytes) this.#walBuffer = new Uint8Array(new SharedArrayBuffer(bytes));
    return this.#walBuffer;
  }

  #viewOf(store: number): Pick<TaskContext, 'host' | 'tables'> {
    const host: SSTableHost = {
      store,
      // Tasks read sequentially and cache no blocks.
      blocks: new Cache(0, SSTABLE_BLOCK_BYTES),
      fileReads: 0,
      reportDamage: ({ info }, at, isNew) => {
        if (isNew) this.#running!.onReport({ kind: 'damage', table: info.number, at });
      },
    };
    return { host, tables: new TableCache(this.#options.disk, host) };
  }
}

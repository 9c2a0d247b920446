/**
 * Runs background tasks on the current thread, in small steps across event-loop iterations. The worker thread
 * uses this class too (`src/adapters/storage/engine-thread.ts`), so the simulation exercises the same jobs
 * and messages.
 */

import { assert } from '../base/assert.ts';
import { CodedError } from '../base/errors.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import { Cache } from './cache.ts';
import { merge } from './compaction.ts';
import { FileMaker, fileName } from './file-output.ts';
import { flush, type IsCounted } from './flush.ts';
import { memtableOf, readFullLog } from './full-log.ts';
import { type Job, JobRunner } from './job.ts';
import type { JobContext } from './job-context.ts';
import type { LogEnd } from './log-format.ts';
import { valueFileName } from './manifest.ts';
import type { Memtable } from './memtable.ts';
import { OpenTables } from './open-tables.ts';
import type { TableHost } from './sstable.ts';
import { TABLE_BLOCK_BYTES } from './sstable-row.ts';
import { type Compression, ValueFile } from './value-file.ts';
import { clean } from './value-log-gc.ts';
import type { Ending, JobWorker, Report, Task } from './worker-port.ts';

export interface LocalWorkerOptions {
  readonly disk: Disk;
  readonly compression: Compression;
  readonly isCounted: IsCounted;
  /** Schedules `run` for a later event-loop iteration. */
  readonly later: (run: () => void) => void;
  /** See `JobRunner`. */
  readonly clock?: () => number;
  /** The job cost to spend per iteration. The default is small enough to share the thread with requests. */
  readonly turnCost?: number;
}

/** The task in progress. */
interface Begun {
  readonly tell: (report: Report) => void;
  readonly files: FileMaker;
  /** The WAL and value log files that it has open. */
  readonly opened: DiskFile[];
  /** Set until the runner takes it. */
  job: Job | undefined;
  bytesTold: number;
  ending: Ending | undefined;
}

export class LocalWorker implements JobWorker {
  readonly #options: LocalWorkerOptions;
  readonly #runner: JobRunner;
  #view: Pick<JobContext, 'host' | 'tables'> | undefined;
  #begun: Begun | undefined;
  /** A reused buffer for reading WAL files, which avoids faulting in new pages for each. */
  #logMemory: Uint8Array = new Uint8Array(0);

  constructor(options: LocalWorkerOptions) {
    this.#options = options;
    this.#runner = new JobRunner(
      () => this.#takeJob(),
      (error) => this.#failed(error),
      () => this.#wake(),
      options.clock,
    );
  }

  run(task: Task, tell: (report: Report) => void): void {
    assert(this.#begun === undefined, 'the worker has one task at a time');
    const files = new FileMaker(this.#options.disk, task.store, task.fileNumberLeast);
    const begun: Begun = { tell, files, opened: [], job: undefined, bytesTold: 0, ending: undefined };
    begun.job = this.#job(task, begun);
    this.#begun = begun;
    this.#wake();
  }

  close(done: () => void): void {
    this.#runner.stop();
    this.#endTask();
    this.#view?.tables.keepOnly([]);
    this.#logMemory = new Uint8Array(0);
    done();
  }

  #wake(): void {
    this.#options.later(() => {
      const begun = this.#begun;
      if (begun === undefined) return;
      const { cost, hasMore } = this.#runner.step(this.#options.turnCost ?? 500);
      const { ending, files, tell } = begun;
      const bytesWritten = files.bytesWritten - begun.bytesTold;
      begun.bytesTold = files.bytesWritten;
      if (ending === undefined && hasMore) this.#wake();
      tell({ kind: 'progress', cost, bytesWritten, hasMore: ending === undefined && hasMore });
      // The report's handler may have closed the worker.
      if (ending === undefined || this.#begun !== begun) return;
      this.#endTask();
      tell(ending);
    });
  }

  #takeJob(): Job | undefined {
    const begun = this.#begun!;
    const { job } = begun;
    begun.job = undefined;
    return job;
  }

  #failed(error: unknown): void {
    if (!(error instanceof CodedError)) throw error;
    this.#begun!.ending = { kind: 'failed', code: error.code, message: error.message };
  }

  #endTask(): void {
    this.#begun?.files.close();
    for (const file of this.#begun?.opened ?? []) file.close();
    this.#begun = undefined;
  }

  *#job({ work, store, tree, damaged, tableBytes }: Task, begun: Begun): Job {
    const { disk, compression, isCounted } = this.#options;
    this.#view ??= this.#viewOf(store);
    const context = { ...this.#view, tree, files: begun.files, compression, tableBytes };
    context.tables.keepOnly(tree.runs);
    context.tables.markDamaged(damaged);
    const open = (name: string): DiskFile => {
      begun.opened.push(disk.open(name));
      return begun.opened.at(-1)!;
    };
    let ending: Ending = { kind: 'log-damaged' };
    if (work.kind === 'compact') {
      ending = { kind: 'done', tree: yield* merge(context, work.window), damagedFiles: [] };
    } else if (work.kind === 'value-log-gc') {
      const victims = work.victims.map((info) => new ValueFile(info, open(valueFileName(info)), store));
      ending = { kind: 'done', ...(yield* clean(context, victims)) };
    } else {
      const { end, rows, isLarge } = work;
      const memtable =
        rows === undefined
          ? yield* this.#readLog(open(fileName('log', end.log)), store, end, tableBytes)
          : memtableOf(rows, store, end);
      if (memtable !== undefined) {
        const next = yield* flush(context, { memtable, end, isCounted, isLarge });
        ending = { kind: 'done', tree: next, damagedFiles: [] };
      }
    }
    if (ending.kind === 'done') context.tables.keepOnly(ending.tree.runs);
    begun.ending = ending;
  }

  #readLog(file: DiskFile, store: number, end: LogEnd, tableBytes: number): Job<Memtable | undefined> {
    // WAL file sizes vary with their last commit. Do not retain the buffer for a file of twice the normal
    // size (normal is four SSTables).
    const bytes = Math.ceil(1.1 * end.bytes);
    if (bytes > 8 * tableBytes) return readFullLog(file, store, end, new Uint8Array(end.bytes));
    // Not actually shared. V8 lets garbage grow in proportion to a thread's memory, but does not count a
    // SharedArrayBuffer.
    if (this.#logMemory.length < end.bytes) this.#logMemory = new Uint8Array(new SharedArrayBuffer(bytes));
    return readFullLog(file, store, end, this.#logMemory);
  }

  #viewOf(store: number): Pick<JobContext, 'host' | 'tables'> {
    const host: TableHost = {
      store,
      // Jobs read sequentially and cache no blocks.
      blocks: new Cache(0, TABLE_BLOCK_BYTES),
      fileReads: 0,
      damageMet: ({ info }, at, isNews) => {
        if (isNews) this.#begun!.tell({ kind: 'damage', table: info.number, at });
      },
    };
    return { host, tables: new OpenTables(this.#options.disk, host) };
  }
}

/**
 * Runs the storage engine's background worker (`src/engine/worker-port.ts`) on its own thread.
 *
 * Starting a thread costs more than all the tasks of a small store, so tasks run on the main thread until the
 * store has grown. They also do if the thread cannot start or dies, which is slower but loses nothing.
 */

import { extname } from 'node:path';
import { Worker } from 'node:worker_threads';
import { LocalWorker } from '../../engine/worker.ts';
import type { TaskInput, TaskWorker, WorkerReport } from '../../engine/worker-port.ts';
import type { Log } from '../../ports/log.ts';
import { availableCores } from '../cgroup.ts';
import { engineDependencies } from './engine-dependencies.ts';

export interface ThreadWorkerOptions {
  /** The directory of the engine's files. */
  readonly directory: string;
  readonly log: Log;
  /** The store size at which the thread is started (default 2 MiB; never on a single core). */
  readonly storeBytesMin?: number;
  /** Starts the thread. Defaults to `startThread`. */
  readonly start?: (directory: string) => Worker;
}

/** On a single core, a thread only adds overhead. */
const storeBytesDefault = availableCores() > 1 ? 2 * 1024 * 1024 : Number.POSITIVE_INFINITY;

/** @throws if the process is not allowed to create threads */
export function startThread(directory: string): Worker {
  // The extension is `.ts` in a checkout and `.js` in the package.
  const script = new URL(`./engine-thread${extname(import.meta.url)}`, import.meta.url);
  return new Worker(script, {
    workerData: directory,
    // Do not inherit the embedding application's preloads or entry point options.
    execArgv: [],
    env: {},
    // The thread prints nothing. Forwarding its output would make the process's stdout non-blocking for all
    // other writers.
    stdout: true,
    stderr: true,
    // Three times a node's `--max-semi-space-size` (docs/internals/runtime.md).
    resourceLimits: { maxYoungGenerationSizeMb: 24 },
  });
}

export class ThreadWorker implements TaskWorker {
  readonly #options: ThreadWorkerOptions;
  /** Runs tasks while there is no thread. */
  #local: LocalWorker | undefined;
  #thread: Worker | undefined;
  #hasFailed = false;
  /** Receives the reports of the thread's current task. */
  #onReport: ((report: WorkerReport) => void) | undefined;

  constructor(options: ThreadWorkerOptions) {
    this.#options = options;
  }

  run(task: TaskInput, onReport: (report: WorkerReport) => void): void {
    const { directory, storeBytesMin = storeBytesDefault } = this.#options;
    if (this.#thread === undefined && !this.#hasFailed && task.storeBytes >= storeBytesMin) this.#start();
    if (this.#thread === undefined) {
      this.#local ??= new LocalWorker(engineDependencies(directory));
      this.#local.run(task, onReport);
      return;
    }
    this.#onReport = onReport;
    // Writes may be waiting for the task, so keep the process alive.
    this.#thread.ref();
    this.#thread.postMessage(task);
  }

  close(done: () => void): void {
    const thread = this.#thread;
    this.#thread = undefined;
    this.#onReport = undefined;
    this.#closeLocal();
    // Node.js closes a thread's files when it terminates.
    if (thread === undefined) done();
    else void thread.terminate().then(() => setImmediate(done));
  }

  #start(): void {
    const { directory, start = startThread } = this.#options;
    let thread: Worker;
    try {
      thread = start(directory);
    } catch (error) {
      this.#failed(String(error));
      return;
    }
    this.#closeLocal();
    this.#thread = thread;
    let reason: string | undefined;
    thread.on('message', (report: WorkerReport) => this.#handleReport(report));
    thread.on('error', (error) => {
      reason = String(error);
    });
    // Only after `exit` is the thread certain to create no more files.
    thread.on('exit', (code) => {
      if (this.#thread !== thread) return;
      this.#thread = undefined;
      this.#failed(reason ?? `the thread exited with code ${code}`);
      this.#handleReport({ kind: 'abandoned' });
    });
  }

  #handleReport(report: WorkerReport): void {
    const onReport = this.#onReport;
    if (report.kind !== 'progress' && report.kind !== 'damage') {
      this.#onReport = undefined;
      this.#thread?.unref();
    }
    onReport?.(report);
  }

  #failed(error: string): void {
    this.#hasFailed = true;
    this.#options.log.write('warn', 'storage-worker-failed', {
      error,
      meaning:
        'the background thread for memtable flushes, compaction and value-log garbage collection could not ' +
        'be started, or died. No data is lost: the main thread does that work from now on, so writes are ' +
        'slower. Fix the cause and restart the node',
    });
  }

  #closeLocal(): void {
    this.#local?.close(() => {});
    this.#local = undefined;
  }
}

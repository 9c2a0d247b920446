/**
 * The worker of the storage engine (`src/engine/worker-port.ts`) on a thread of its own.
 *
 * To start a thread costs more than all the jobs of a small store, which has one at each start. So they are done on the main thread
 * until the store has grown. So they are too if the thread cannot be started, or dies: that is slower, and nothing is lost.
 */

import { availableParallelism } from 'node:os';
import { extname } from 'node:path';
import { Worker } from 'node:worker_threads';
import { LocalWorker } from '../../engine/worker.ts';
import type { JobWorker, Report, Task } from '../../engine/worker-port.ts';
import type { Log } from '../../ports/log.ts';
import { engineParts } from './engine-dependencies.ts';

export interface ThreadWorkerOptions {
  /** Of the engine's files. */
  readonly directory: string;
  readonly log: Log;
  /** The thread is started for the first job of a store that takes so many bytes (default 2 MiB; with one core never). */
  readonly storeBytesMin?: number;
  /** Starts the thread; `startThread` if left out. */
  readonly start?: (directory: string) => Worker;
}

/** On one core a thread only adds to the work. */
const storeBytesDefault = availableParallelism() > 1 ? 2 * 1024 * 1024 : Number.POSITIVE_INFINITY;

/** @throws if this process may have no threads */
export function startThread(directory: string): Worker {
  // Sources in a checkout, JavaScript in the package.
  const script = new URL(`./engine-thread${extname(import.meta.url)}`, import.meta.url);
  return new Worker(script, {
    workerData: directory,
    // What an application has Node.js load first, or take for its program, is not meant for this thread.
    execArgv: [],
    env: {},
    // It prints nothing. To pass its output on, Node.js would make that of the process non-blocking, under whoever writes there.
    stdout: true,
    stderr: true,
    // Three times `--max-semi-space-size` of nodes (docs/internals/runtime.md).
    resourceLimits: { maxYoungGenerationSizeMb: 24 },
  });
}

export class ThreadWorker implements JobWorker {
  readonly #options: ThreadWorkerOptions;
  /** While there is no thread. */
  #local: LocalWorker | undefined;
  #thread: Worker | undefined;
  #hasFailed = false;
  /** Who hears of the task that the thread has. */
  #tell: ((report: Report) => void) | undefined;

  constructor(options: ThreadWorkerOptions) {
    this.#options = options;
  }

  run(task: Task, tell: (report: Report) => void): void {
    const { directory, storeBytesMin = storeBytesDefault } = this.#options;
    if (this.#thread === undefined && !this.#hasFailed && task.storeBytes >= storeBytesMin) this.#start();
    if (this.#thread === undefined) {
      this.#local ??= new LocalWorker(engineParts(directory));
      this.#local.run(task, tell);
      return;
    }
    this.#tell = tell;
    // Writes may wait for the task, so the process must not end before it.
    this.#thread.ref();
    this.#thread.postMessage(task);
  }

  close(done: () => void): void {
    const thread = this.#thread;
    this.#thread = undefined;
    this.#tell = undefined;
    this.#closeLocal();
    // Node.js closes the files of a thread that ends.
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
    thread.on('message', (report: Report) => this.#heard(report));
    thread.on('error', (error) => {
      reason = String(error);
    });
    // Only now it is sure to make no more files.
    thread.on('exit', (code) => {
      if (this.#thread !== thread) return;
      this.#thread = undefined;
      this.#failed(reason ?? `the thread exited with code ${code}`);
      this.#heard({ kind: 'abandoned' });
    });
  }

  #heard(report: Report): void {
    const tell = this.#tell;
    if (report.kind !== 'progress' && report.kind !== 'damage') {
      this.#tell = undefined;
      this.#thread?.unref();
    }
    tell?.(report);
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

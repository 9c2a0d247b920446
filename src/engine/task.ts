/**
 * Cooperative background jobs (memtable flush, compaction, value-log GC). A job is a generator that yields
 * either the cost of the step that it just did, or an I/O operation to wait for. It can therefore share a
 * thread with requests, report progress from its own thread, and be stopped at any point by the simulation.
 */

import type { CodedError } from '../base/errors.ts';
import type { DiskDone } from '../ports/disk.ts';

/** Starts an asynchronous operation, and calls `done` when it ends. */
export type Wait = (done: DiskDone) => void;

/**
 * Yields the cost of each step (rows, or roughly microseconds) or a `Wait`. A failed wait is thrown into the
 * job.
 */
export type Job<Result = void> = Generator<number | Wait, Result, void>;

/** The cost of reading a block or a value from a file. */
export const READ_COST = 8;

/** A time slice ends after this many milliseconds regardless of cost, because disk reads may be slow. */
const sliceMsMax = 2;

export class JobRunner {
  readonly #next: () => Job | undefined;
  readonly #failed: (error: unknown) => void;
  /** Called when a wait has completed. */
  readonly #ready: () => void;
  readonly #clock: () => number;
  #job: Job | undefined;
  #isWaiting = false;
  #isRunning = false;
  #error: CodedError | undefined;

  /**
   * @param next returns the next job, if any
   * @param failed called with the error that ended a job
   * @param clock returns milliseconds; if omitted, only cost limits a time slice
   */
  constructor(
    next: () => Job | undefined,
    failed: (error: unknown) => void,
    ready: () => void,
    clock: () => number = () => 0,
  ) {
    this.#next = next;
    this.#failed = failed;
    this.#ready = ready;
    this.#clock = clock;
  }

  /**
   * Runs jobs until the budget or the time slice is used up, a job waits, or there is none left.
   * @returns the cost spent, and whether more work can be done now
   */
  step(budget: number): { cost: number; hasMore: boolean } {
    if (this.#isRunning) return { cost: 0, hasMore: false };
    this.#isRunning = true;
    const end = this.#clock() + sliceMsMax;
    let cost = 0;
    let isIdle = false;
    while (!this.#isWaiting && !isIdle && cost < budget && this.#clock() <= end) {
      this.#job ??= this.#next();
      if (this.#job === undefined) isIdle = true;
      else cost += this.#advance(this.#job);
    }
    this.#isRunning = false;
    return { cost, hasMore: !this.#isWaiting && !isIdle };
  }

  /** Aborts the current job, if any. */
  stop(): void {
    this.#isWaiting = true;
    this.#job = undefined;
  }

  #advance(job: Job): number {
    const error = this.#error;
    this.#error = undefined;
    try {
      const { done, value } = error === undefined ? job.next() : job.throw(error);
      if (done === true) this.#job = undefined;
      else if (typeof value === 'number') return value;
      else this.#wait(value);
    } catch (thrown) {
      this.#job = undefined;
      this.#failed(thrown);
    }
    return 1;
  }

  #wait(start: Wait): void {
    this.#isWaiting = true;
    const job = this.#job;
    start((error) => {
      if (this.#job !== job) return;
      this.#error = error;
      this.#isWaiting = false;
      if (!this.#isRunning) this.#ready();
    });
  }
}

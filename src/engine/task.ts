/**
 * Cooperative background tasks (memtable flush, compaction, value-log GC). A task is a generator that yields
 * either the cost of the step that it just did, or an I/O operation to wait for. It can therefore share a
 * thread with requests, report progress from its own thread, and be stopped at any point by the simulation.
 */

import type { CodedError } from '../base/errors.ts';
import type { DiskDone } from '../ports/disk.ts';

/** Starts an asynchronous operation, and calls `done` when it ends. */
export type Wait = (done: DiskDone) => void;

/**
 * Yields the cost of each step (rows, or roughly microseconds) or a `Wait`. A failed wait is thrown into the
 * task.
 */
export type Task<Result = void> = Generator<number | Wait, Result, void>;

/** The cost of reading a block or a value from a file. */
export const READ_COST = 8;

/** A time slice ends after this many milliseconds regardless of cost, because disk reads may be slow. */
const sliceMsMax = 2;

export class TaskRunner {
  readonly #next: () => Task | undefined;
  readonly #failed: (error: unknown) => void;
  /** Called when a wait has completed. */
  readonly #ready: () => void;
  readonly #clock: () => number;
  #task: Task | undefined;
  #isWaiting = false;
  #isRunning = false;
  #error: CodedError | undefined;

  /**
   * @param next returns the next task, if any
   * @param failed called with the error that ended a task
   * @param clock returns milliseconds; if omitted, only cost limits a time slice
   */
  constructor(
    next: () => Task | undefined,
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
   * Runs tasks until the budget or the time slice is used up, a task waits, or there is none left.
   * @returns the cost spent, and whether more work can be done now
   */
  step(budget: number): { cost: number; hasMore: boolean } {
    if (this.#isRunning) return { cost: 0, hasMore: false };
    this.#isRunning = true;
    const end = this.#clock() + sliceMsMax;
    let cost = 0;
    let isIdle = false;
    while (!this.#isWaiting && !isIdle && cost < budget && this.#clock() <= end) {
      this.#task ??= this.#next();
      if (this.#task === undefined) isIdle = true;
      else cost += this.#advance(this.#task);
    }
    this.#isRunning = false;
    return { cost, hasMore: !this.#isWaiting && !isIdle };
  }

  /** Aborts the current task, if any. */
  stop(): void {
    this.#isWaiting = true;
    this.#task = undefined;
  }

  #advance(task: Task): number {
    const error = this.#error;
    this.#error = undefined;
    try {
      const { done, value } = error === undefined ? task.next() : task.throw(error);
      if (done === true) this.#task = undefined;
      else if (typeof value === 'number') return value;
      else this.#wait(value);
    } catch (thrown) {
      this.#task = undefined;
      this.#failed(thrown);
    }
    return 1;
  }

  #wait(start: Wait): void {
    this.#isWaiting = true;
    const task = this.#task;
    start((error) => {
      if (this.#task !== task) return;
      this.#error = error;
      this.#isWaiting = false;
      if (!this.#isRunning) this.#ready();
    });
  }
}

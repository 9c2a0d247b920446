/**
 * Jobs: work beside the requests (flushing, merging, cleaning) in small pieces. A job is a generator that says after each piece
 * what it cost, or hands over something to wait for. So it can share a thread with requests, or report on its way from a thread of
 * its own, and a simulation can stop it anywhere.
 */

import type { CodedError } from '../base/errors.ts';
import type { DiskDone } from '../ports/disk.ts';

/** Starts something, and is told its end. */
export type Wait = (done: DiskDone) => void;

/** Gives the cost of each piece, in rows or about microseconds, or what to wait for. An error of a wait is thrown into it. */
export type Job<Result = void> = Generator<number | Wait, Result, void>;

/** Cost of reading a block or a value from a file. */
export const READ_COST = 8;

/** A turn ends after so many milliseconds whatever its work was to cost: the disk may be slow to read. */
const turnMsMax = 2;

export class JobRunner {
  readonly #next: () => Job | undefined;
  readonly #failed: (error: unknown) => void;
  /** Called when what was waited for is there. */
  readonly #ready: () => void;
  readonly #clock: () => number;
  #job: Job | undefined;
  #isWaiting = false;
  #isRunning = false;
  #error: CodedError | undefined;

  /**
   * @param next the job to do after one has ended
   * @param failed a job threw this, and has ended
   * @param clock tells milliseconds; if left out, only the cost of the work ends a turn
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
   * Works until `budget` is used up or the turn has taken long enough, or there is nothing to do but to wait.
   * @returns the cost of what was done, and whether there is more to do now
   */
  step(budget: number): { cost: number; hasMore: boolean } {
    if (this.#isRunning) return { cost: 0, hasMore: false };
    this.#isRunning = true;
    const end = this.#clock() + turnMsMax;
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

  /** Ends the job that is under way, if any, where it stands. */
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

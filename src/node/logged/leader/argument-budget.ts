/**
 * Limits the memory of decoded arguments at a leader, by making the jobs with many arguments take turns. Each origin bounds
 * its own requests, but all origins send theirs to the same leader. A job that waits here leaves its arguments encoded in
 * their frame, outside the heap (`call-codec.ts`).
 *
 * A job joins the line only after the earlier jobs of its connection have run. It could otherwise take the turn that one of
 * those needs, and then wait for that job for ever.
 */

import { ARGUMENT_BYTES, MANY_ARGUMENTS } from '../../api/request-cost.ts';
import type { RunningBatch } from '../../execution/batches/job.ts';
import { argumentCountOf } from '../../execution/operation.ts';
import type { Job } from './job.ts';

export class ArgumentBudget {
  /**
   * The limit on the number of arguments of all admitted jobs together. A job with more than that runs alone. Each argument is counted
   * at four times `ARGUMENT_BYTES`, because it may be a key, which costs three times as much again (`KEY_BYTES`).
   */
  readonly #argumentsMax: number;
  readonly #admitted: Set<Job> = new Set();
  /** The jobs that wait, in the order of their turns. */
  readonly #waiting: Set<Job> = new Set();
  /** Stands in for a batch that the waiting jobs are blocked by, so that their deadlines extend while admitted jobs progress. */
  readonly #blocker: RunningBatch;

  constructor(requestBytesMax: number) {
    this.#argumentsMax = requestBytesMax / ARGUMENT_BYTES / 4;
    const admitted = this.#admitted;
    this.#blocker = {
      get isProgressing(): boolean {
        return [...admitted].some(({ batch, blockedBy }) => (batch ?? blockedBy)?.isProgressing === true);
      },
      withdraw: () => {},
    };
  }

  /** Call it before a job is prepared, which decodes its arguments. Returns false if the job must stay in the queue. */
  admit(job: Job): boolean {
    if (argumentCountOf(job.operation) <= MANY_ARGUMENTS || this.#admitted.has(job)) return true;
    if (job.previous?.phase === 'pending') return false;
    if (!this.#hasTurn(job)) {
      this.#waiting.add(job);
      job.waitsFor = () => this.#hasTurn(job);
      job.blockedBy = this.#blocker;
      return false;
    }
    this.#waiting.delete(job);
    this.#admitted.add(job);
    return true;
  }

  /** Forgets the jobs that have ended or are parked, and frees their decoded arguments. */
  release(): void {
    for (const job of this.#waiting) {
      if (job.phase === 'pending') break;
      this.#waiting.delete(job);
    }
    if (this.#admitted.size === 0) return;
    for (const job of this.#admitted) {
      if (job.phase === 'pending') continue;
      this.#admitted.delete(job);
      job.operation.encodedArguments?.forget();
    }
  }

  #hasTurn(job: Job): boolean {
    this.release();
    const [next = job] = this.#waiting;
    if (next !== job) return false;
    let count = argumentCountOf(job.operation);
    for (const { operation } of this.#admitted) count += argumentCountOf(operation);
    return this.#admitted.size === 0 || count <= this.#argumentsMax;
  }
}

/**
 * Makes the jobs with many arguments take turns at their leader. Each origin bounds its own, but all send them to one
 * leader. A job that waits here keeps its arguments in their frame, outside the heap (`call-codec.ts`).
 *
 * A job gets its turn only after the earlier jobs of its connection have run, so it never waits for one that needs a turn.
 */

import { ARGUMENT_BYTES, MANY_ARGUMENTS } from '../../api/request-cost.ts';
import type { RunningBatch } from '../../execution/batches/job.ts';
import { argumentCountOf } from '../../execution/operation.ts';
import type { Job } from './job.ts';

export class ArgumentBudget {
  /** A job with more runs alone. Its keys may cost three times as much as its arguments. */
  readonly #argumentsMax: number;
  readonly #admitted: Set<Job> = new Set();
  /** The jobs that wait, in the order of their turns. */
  readonly #waiting: Set<Job> = new Set();
  /** Extends the deadlines of the waiting jobs while the admitted ones make progress. */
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

  /** Call it before a job is prepared. Returns false if it must stay in the queue. */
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

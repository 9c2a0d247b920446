/**
 * The reads of one connection that wait for a read barrier (`src/node/api/read-barrier.ts`). They wait here, ahead of the
 * pipeline, and then mostly complete at once, as reads of local rows.
 *
 * The queue holds reads only while the pipeline is empty, and is released before any other command enters that. Its reads are
 * of one group if they must keep their order, so it needs no rules beyond being a queue.
 */

import { Fifo } from '../../base/fifo.ts';
import { REQUEST_DEFAULTS, type RequestOptions } from '../../node/api/api.ts';
import type { BarrierWaiter, ReadBarrier } from '../../node/api/read-barrier.ts';

export interface WaitingRead {
  readonly barrier: ReadBarrier;
  /**
   * @param options set if the read may use its barrier
   * @returns true if the connection has no command in flight afterwards
   */
  start(options: RequestOptions | undefined): boolean;
}

export class BarrierQueue implements BarrierWaiter {
  readonly #reads: Fifo<WaitingRead> = new Fifo();
  /** The connection's options, which no command can change while reads wait, and the same with the latest barrier. */
  #options: RequestOptions = REQUEST_DEFAULTS;
  #optionsWithBarrier: RequestOptions = REQUEST_DEFAULTS;
  #latest: ReadBarrier | undefined = undefined;

  get isEmpty(): boolean {
    return this.#reads.length === 0;
  }

  /**
   * Returns true if the reads that wait are of another group. Each replica applies its own log at its own pace, so a later read
   * could then see an earlier state than they do.
   */
  hasOtherGroup(barrier: ReadBarrier): boolean {
    return barrier !== this.#latest && !this.isEmpty && barrier.group !== this.#latest?.group;
  }

  add(read: WaitingRead, options: RequestOptions): void {
    if (read.barrier !== this.#latest) {
      read.barrier.addWaiter(this);
      this.#latest = read.barrier;
    }
    this.#options = options;
    this.#reads.push(read);
  }

  barrierEnded(): void {
    for (let read = this.#reads.peek(); read !== undefined; read = this.#reads.peek()) {
      const { barrier } = read;
      if (barrier.state === 'open' || barrier.state === 'asked') return;
      this.#reads.shift();
      const options = barrier.state === 'passed' ? this.#optionsWith(barrier) : undefined;
      // A read that has become a request may see the leader's rows, which are newer than this node's. If the later reads used
      // their barriers, the client would see time go backwards.
      if (!read.start(options)) this.release();
    }
  }

  #optionsWith(barrier: ReadBarrier): RequestOptions {
    if (this.#optionsWithBarrier.barrier !== barrier)
      this.#optionsWithBarrier = { ...this.#options, barrier, waitingSince: barrier.openedAt };
    return this.#optionsWithBarrier;
  }

  /** Starts all reads as ordinary commands. */
  release(): void {
    for (let read = this.#reads.shift(); read !== undefined; read = this.#reads.shift())
      read.start(undefined);
  }
}

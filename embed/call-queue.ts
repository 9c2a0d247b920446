/**
 * Backpressure for the application's calls. As for Redis clients, the node starts only as many as it can finish in time
 * (`src/server/concurrency-limit.ts`). The others wait in order, and are refused before anything is sent if their deadline
 * comes near.
 */

import { Fifo } from '../src/base/fifo.ts';
import { ConcurrencyLimit } from '../src/server/concurrency-limit.ts';

const sweepEveryMs = 1000;

export interface QueuedCall {
  /** True if it was refused or aborted while it waited. */
  readonly isSettled: boolean;
  /** When the queue started it, in monotonic milliseconds. */
  startedAt: number | undefined;
  begin(): void;
  /** Called if it cannot begin at once. */
  wait(): void;
}

export class CallQueue {
  readonly #limit: ConcurrencyLimit = new ConcurrencyLimit();
  readonly #roundTripMs: () => number;
  readonly #waiting: Fifo<QueuedCall> = new Fifo();
  #inFlight = 0;
  #sweepAt = 0;
  #isScheduled = false;

  /** @param roundTripMs returns the network delay to the farthest peer */
  constructor(roundTripMs: () => number) {
    this.#roundTripMs = roundTripMs;
  }

  add(call: QueuedCall): void {
    if (this.#waiting.length === 0 && this.#inFlight < this.#limit.value) this.#start(call);
    else {
      this.#waiting.push(call);
      call.wait();
    }
  }

  #start(call: QueuedCall): void {
    this.#inFlight++;
    call.startedAt = performance.now();
    call.begin();
  }

  /** Call it once for each call, whether or not it has started. */
  settled({ startedAt }: QueuedCall): void {
    if (startedAt !== undefined) this.#record(startedAt);
    if (this.#waiting.length === 0 || this.#isScheduled) return;
    this.#isScheduled = true;
    // The node may be in the middle of an iteration.
    queueMicrotask(() => this.#startWaiting());
  }

  #record(startedAt: number): void {
    const now = performance.now();
    this.#limit.record(now - startedAt, 1, this.#inFlight--);
    if (now < this.#sweepAt) return;
    this.#sweepAt = now + sweepEveryMs;
    this.#limit.sweep(this.#roundTripMs());
  }

  #startWaiting(): void {
    while (this.#waiting.length > 0 && this.#inFlight < this.#limit.value) {
      const call = this.#waiting.shift()!;
      if (!call.isSettled) this.#start(call);
    }
    this.#isScheduled = false;
  }
}

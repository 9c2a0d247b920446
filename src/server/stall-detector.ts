/**
 * Distinguishes a client that reads its replies slowly from one that reads none.
 *
 * Many clients write a whole pipeline before reading the first reply, so applying backpressure to them would
 * deadlock. A slow reader should get backpressure. Only time tells them apart: the timer runs while many replies
 * are unread (`flow-control.ts`).
 */

export class StallDetector {
  /** True if the client has read nothing during the last interval or since. */
  stalled = false;
  readonly #onElapsed: () => void;
  #timer: NodeJS.Timeout | undefined;
  #progressed = false;

  /** @param onElapsed called after each interval, with `stalled` updated */
  constructor(onElapsed: () => void) {
    this.#onElapsed = onElapsed;
  }

  /** Starts an interval of `ms`, unless one is running. */
  run(ms: number): void {
    if (this.#timer !== undefined) return;
    this.#progressed = false;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.stalled = !this.#progressed;
      this.#onElapsed();
    }, ms);
    this.#timer.unref();
  }

  /** Records that the client read some output. */
  recordProgress(): void {
    this.#progressed = true;
    this.stalled = false;
  }

  /** Cancels the interval, and forgets a stall. */
  reset(): void {
    this.stalled = false;
    if (this.#timer === undefined) return;
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}

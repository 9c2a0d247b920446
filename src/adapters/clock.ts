/**
 * The system clock. `wall` is the operating system's time; `monotonic` counts from process start and never
 * goes back. The simulator's clock can skew both.
 */

import { performance } from 'node:perf_hooks';
import type { Clock } from '../ports/clock.ts';

export class SystemClock implements Clock {
  #last = 0;

  wall(): number {
    return Date.now();
  }

  monotonic(): number {
    this.#last = performance.now();
    return this.#last;
  }

  /** The driver reads `monotonic` on every tick, so this is at most about one tick old. */
  coarse(): number {
    return this.#last;
  }
}

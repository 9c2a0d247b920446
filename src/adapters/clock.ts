/**
 * The system clock. `wall` is the operating system's time; `monotonic` counts from process start and never
 * goes back. The simulator's clock can skew both.
 */

import { performance } from 'node:perf_hooks';
import type { Clock } from '../ports/clock.ts';

export class SystemClock implements Clock {
  wall(): number {
    return Date.now();
  }

  monotonic(): number {
    return performance.now();
  }
}

/**
 * The clocks of a simulated node. Wall time may be skewed, drift and jump. Monotonic time only drifts, and
 * starts at an arbitrary value in each process.
 */

import type { Clock } from '../../src/ports/clock.ts';
import type { Schedule } from './schedule.ts';

/** The correct wall time at the start of a run, in Unix milliseconds. */
export const EPOCH_MS = 1_750_000_000_000;

export interface ClockFaults {
  /** Initial offset of the wall clock in milliseconds; positive is ahead. */
  readonly skewMs: number;
  /** Drift of both clocks in parts per million; positive is fast. */
  readonly driftPpm: number;
}

export class SimClock implements Clock {
  readonly #schedule: Schedule;
  readonly #rate: number;
  #skewMs: number;
  #monotonicStart = 0;

  constructor(schedule: Schedule, faults: ClockFaults) {
    this.#schedule = schedule;
    this.#skewMs = faults.skewMs;
    this.#rate = (1 + faults.driftPpm / 1e6) / 1000;
  }

  wall(): number {
    return EPOCH_MS + Math.floor(this.#skewMs + this.#schedule.now * this.#rate);
  }

  monotonic(): number {
    return this.#monotonicStart + this.#schedule.now * this.#rate;
  }

  /** Steps the wall clock to the given offset, in milliseconds. */
  setSkew(skewMs: number): void {
    this.#skewMs = skewMs;
  }

  /** Sets the origin of monotonic time for a new process. */
  reboot(monotonicStart: number): void {
    this.#monotonicStart = monotonicStart;
  }
}

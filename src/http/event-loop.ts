/**
 * Measures event-loop utilization and lag.
 *
 * Both are measured over an interval, which ends at the first read after it is one second old. A shorter
 * interval would be meaningless (a read right after another would report no lag and full utilization), and
 * two scrapers would reset each other's measurements. Until the interval ends, reads return the previous
 * one's values.
 */

import { type EventLoopUtilization, monitorEventLoopDelay } from 'node:perf_hooks';

export interface EventLoopStats {
  /** Fraction of the time that the loop was busy, from 0 to 1. */
  readonly utilization: number;
  /** How late timers ran. */
  readonly lag: Lag;
}

/** All values are in seconds. */
export interface Lag {
  readonly min: number;
  readonly max: number;
  readonly mean: number;
  readonly stddev: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
}

const intervalMinMs = 1000;
/** Coarse, because each sample wakes the process even when it is idle. */
const resolutionMs = 50;

/** Call `close` to stop sampling. */
export class EventLoopMonitor {
  readonly #delay: ReturnType<typeof monitorEventLoopDelay>;
  #utilization: EventLoopUtilization;
  #beganAt: number;
  #stats: EventLoopStats | undefined = undefined;

  constructor() {
    this.#delay = monitorEventLoopDelay({ resolution: resolutionMs });
    this.#delay.enable();
    this.#utilization = performance.eventLoopUtilization();
    this.#beganAt = performance.now();
  }

  /** Returns the statistics of the last complete interval, or undefined during the first second. */
  read(): EventLoopStats | undefined {
    const now = performance.now();
    // Without samples, the loop was blocked throughout and the sampling timer has not run yet.
    if (now - this.#beganAt < intervalMinMs || this.#delay.count === 0) return this.#stats;
    const utilization = performance.eventLoopUtilization();
    this.#stats = {
      utilization: performance.eventLoopUtilization(utilization, this.#utilization).utilization,
      lag: {
        min: lagSeconds(this.#delay.min),
        max: lagSeconds(this.#delay.max),
        mean: lagSeconds(this.#delay.mean),
        stddev: this.#delay.stddev / 1e9,
        p50: lagSeconds(this.#delay.percentile(50)),
        p90: lagSeconds(this.#delay.percentile(90)),
        p99: lagSeconds(this.#delay.percentile(99)),
      },
    };
    this.#utilization = utilization;
    this.#beganAt = now;
    this.#delay.reset();
    return this.#stats;
  }

  close(): void {
    this.#delay.disable();
  }
}

/** Converts the measured time between two timer runs, in nanoseconds, into lag in seconds. */
function lagSeconds(nanoseconds: number): number {
  return Math.max(0, nanoseconds / 1e9 - resolutionMs / 1000);
}

/**
 * The phi-accrual failure detector (Hayashibara, Défago, Yared and Katayama, 2004), which gives a suspicion
 * level instead of a binary timeout.
 *
 * It fits a normal distribution to the recent intervals between signs of life. Phi expresses how unlikely it
 * is that the next one is merely late: phi 1 is one in ten, and phi 8 one in 10^8. A short silence is thus
 * suspicious only for a member that is heard regularly.
 *
 * Arrivals in a burst, such as a queue read at once, say nothing about the usual interval. They end the
 * silence, but only intervals of at least half the expected one are sampled.
 */

import { assert } from '../base/assert.ts';

export interface PhiOptions {
  /** The expected interval between signs of life: the initial estimate, and a lower bound on the mean. */
  readonly intervalMs: number;
  /** Lower bound on the standard deviation, since no network is perfectly regular. */
  readonly deviationMinMs: number;
  /** Number of intervals sampled. */
  readonly window: number;
}

export class Phi {
  #options: PhiOptions;
  /** A ring buffer of the latest intervals. */
  readonly #intervals: Float64Array;
  #count = 0;
  #next = 0;
  #sum = 0;
  #squares = 0;
  /** Time of the last sampled arrival. */
  #beatAt: number;
  /** Time of the last arrival, sampled or not. */
  #lastAt: number;

  /** Silence counts from `now`, so a member is not suspected before it could have been heard. */
  constructor(options: PhiOptions, now: number) {
    assert(options.window > 0 && options.intervalMs > 0, 'the window and the interval are positive');
    this.#options = options;
    this.#intervals = new Float64Array(options.window);
    this.#beatAt = now;
    this.#lastAt = now;
  }

  /** Monotonic time of the last sign of life. */
  get lastAt(): number {
    return this.#lastAt;
  }

  /** Records a sign of life. `now` must not decrease. */
  heard(now: number): void {
    this.#lastAt = now;
    const interval = now - this.#beatAt;
    if (interval * 2 < this.#options.intervalMs) return;
    this.#beatAt = now;
    const old = this.#intervals[this.#next]!;
    this.#intervals[this.#next] = interval;
    this.#next = this.#next + 1 === this.#intervals.length ? 0 : this.#next + 1;
    if (this.#count < this.#intervals.length) this.#count++;
    this.#sum += interval - old;
    this.#squares += interval * interval - old * old;
  }

  /** Discounts a local pause from the silence. */
  creditPause(pauseMs: number, now: number): void {
    this.#lastAt = Math.min(now, this.#lastAt + pauseMs);
    this.#beatAt = Math.min(now, this.#beatAt + pauseMs);
  }

  /**
   * Changes the expected interval, keeping the samples; `window` must not change. If the new options would
   * raise phi, the current silence restarts at `now`.
   */
  adapt(options: PhiOptions, now: number): void {
    assert(options.window === this.#options.window, 'the window does not change');
    const before = this.phi(now);
    this.#options = options;
    if (this.phi(now) > before) this.creditPause(now - this.#lastAt, now);
  }

  /** Mean interval between signs of life, milliseconds. */
  get meanMs(): number {
    const mean = this.#count === 0 ? 0 : this.#sum / this.#count;
    return Math.max(mean, this.#options.intervalMs);
  }

  get deviationMs(): number {
    if (this.#count < 2) return this.#options.deviationMinMs;
    const mean = this.#sum / this.#count;
    const variance = Math.max(0, this.#squares / this.#count - mean * mean);
    return Math.max(Math.sqrt(variance), this.#options.deviationMinMs);
  }

  /** Returns -log10 of the probability that a sign of life is still to come: finite and at least 0. */
  phi(now: number): number {
    const silence = now - this.#lastAt;
    // Fast path for the common case.
    if (silence <= this.#options.intervalMs) return 0;
    return phiOf((silence - this.meanMs) / this.deviationMs);
  }
}

/**
 * Returns phi for a silence `y` standard deviations above the mean: -log10(1 - F(y)). Like Akka, it uses the
 * logistic approximation of the normal distribution by Bowling et al. (2009).
 */
export function phiOf(y: number): number {
  const exponent = y * (1.5976 + 0.070566 * y * y);
  // log10(1 + e^x), which for large x is x * log10(e): never infinite.
  return exponent > 30 ? exponent * Math.LOG10E : Math.log1p(Math.exp(exponent)) * Math.LOG10E;
}

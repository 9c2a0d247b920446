/**
 * Records when the master wrote each part of its stream, which carries no times itself. Receiving a byte, or
 * seeing its offset in INFO, gives an upper bound; an earlier INFO without it gives a lower bound. The replicator
 * uses the bounds for its lag, and for the relative expiry times that Redis 5 and 6 replicate.
 */

import { countBefore } from '../../../base/sorted-list.ts';

/** The master wrote the bytes up to `offset` between these Unix times, in milliseconds. */
export interface Period {
  offset: number;
  readonly earliest: number;
  latest: number;
}

/** Observations this close together share a period. */
const resolutionMs = 10;
/** At this many periods the last one grows, and so becomes less exact. */
const periodsMax = 100_000;

export class SourceTimeline {
  #periods: Period[] = [];
  #offset: number;
  /** Bytes beyond `#offset` were written after this time. */
  #quietAt: number;
  #lastOpenedAt = Number.NEGATIVE_INFINITY;

  /** @param quietAt a time at which the master had written nothing beyond `offset` */
  constructor(offset: number, quietAt: number) {
    this.#offset = offset;
    this.#quietAt = quietAt;
  }

  /** The highest offset that the master is known to have reached. */
  get offset(): number {
    return this.#offset;
  }

  /** Records that the master had reached `offset` by `now`. */
  reached(offset: number, now: number): void {
    if (offset <= this.#offset) return;
    this.#offset = offset;
    const last = this.#periods.at(-1);
    const isRecent = now - this.#lastOpenedAt < resolutionMs;
    if (last !== undefined && (isRecent || this.#periods.length >= periodsMax)) {
      last.offset = offset;
      last.latest = now;
    } else {
      this.#periods.push({ offset, earliest: this.#quietAt, latest: now });
      this.#lastOpenedAt = now;
    }
  }

  /** Records the master's own report of its offset, requested at `askedAt`. */
  reported(offset: number, askedAt: number, now: number): void {
    this.reached(offset, now);
    this.#quietAt = askedAt;
  }

  /** Forgets offsets beyond `offset`: after a failover they belong to a history that was lost. */
  truncate(offset: number): void {
    const kept = this.#indexOf(offset) + 1;
    this.#periods = this.#periods.slice(0, kept);
    for (const period of this.#periods) period.offset = Math.min(period.offset, offset);
    this.#offset = offset;
    this.#lastOpenedAt = Number.NEGATIVE_INFINITY;
  }

  /** Returns the period in which the byte at `offset` was written, or undefined if it is not known to exist. */
  periodOf(offset: number): Readonly<Period> | undefined {
    return this.#periods[this.#indexOf(offset)];
  }

  /** Forgets the periods that end at or before `offset`. */
  forget(offset: number): void {
    this.#periods.splice(0, this.#indexOf(offset + 1));
  }

  #indexOf(offset: number): number {
    return countBefore(this.#periods, (period) => period.offset < offset);
  }
}

/**
 * Estimates how much one peer delays a request: by its link, by waiting for a core, or by its disk. Each ping is a sample,
 * and one that is unanswered counts with its age, so the estimate rises without waiting for a slow reply.
 */

import type { OwnDelays } from '../../../wire/gossip-messages.ts';

/** The number of pings whose median is the estimate. A single pause or a lost frame therefore does not change it. */
export const SAMPLES_KEPT = 5;
/** A node that works for x ms at a time answers within a few x, however healthy it is. */
const busyFactor = 4;

/**
 * A delay in milliseconds. `totalMs` is all of it, and `unexplainedMs` the part that the node's own work does not explain.
 */
export type Delay = Readonly<Record<DelayMeasure, number>>;
export type DelayMeasure = 'totalMs' | 'unexplainedMs';

const noDelay: Delay = { totalMs: 0, unexplainedMs: 0 };

interface Sample {
  readonly sequence: number;
  readonly askedAt: number;
  /** The same, plus the pauses of this process. */
  sentAt: number;
  /** Undefined until the reply arrives. */
  delay: Delay | undefined;
}

export function delayOf(roundTripMs: number, { storageMs, busyMs }: OwnDelays): Delay {
  const totalMs = Math.max(roundTripMs, storageMs);
  return { totalMs, unexplainedMs: Math.max(0, totalMs - busyFactor * busyMs) };
}

/** Missing samples count as 0. */
export function medianOf(samplesMs: readonly number[]): number {
  return samplesMs.toSorted((a, b) => b - a)[SAMPLES_KEPT >> 1] ?? 0;
}

export class PeerDelay {
  /** What the peer said in its last reply. */
  reported: OwnDelays = { storageMs: 0, busyMs: 0 };
  /** The part of a round trip that is due to the distance between two sites, in milliseconds. */
  distanceMs = 0;
  /** When the oldest unanswered ping was sent. All times are monotonic milliseconds. */
  unansweredSince: number = Number.POSITIVE_INFINITY;
  /** The peer gets a ping in every heartbeat interval until then. */
  watchedUntil = 0;
  /** The latest sample that was answered, and when. */
  latest: Delay = noDelay;
  answeredAt: number = Number.NEGATIVE_INFINITY;
  /** When that sample was sent. All that the peer had sent by then has arrived, or is known to be lost. */
  currentAsOf: number = Number.NEGATIVE_INFINITY;
  #samples: Sample[] = [];

  get sampledAt(): number {
    return this.#samples.at(-1)?.sentAt ?? Number.NEGATIVE_INFINITY;
  }

  /** @param spacingMs a ping that follows the last sample sooner is no sample, so that a burst cannot displace the others */
  pingSent(sequence: number, now: number, spacingMs: number): void {
    this.unansweredSince = Math.min(this.unansweredSince, now);
    if (now - this.sampledAt < spacingMs) return;
    if (this.#samples.push({ sequence, askedAt: now, sentAt: now, delay: undefined }) > SAMPLES_KEPT)
      this.#samples.shift();
  }

  /** Replies arrive in order, so the earlier pings that are still unanswered were lost. They count until now. */
  pongReceived(sequence: number, now: number): void {
    this.unansweredSince = Number.POSITIVE_INFINITY;
    for (const sample of this.#samples) {
      if (sample.delay !== undefined) continue;
      if ((sequence - sample.sequence) >>> 0 < 0x8000_0000) sample.delay = this.#delayOf(sample, now);
      else this.unansweredSince = Math.min(this.unansweredSince, sample.sentAt);
      if (sample.delay === undefined) continue;
      this.latest = sample.delay;
      this.answeredAt = now;
      this.currentAsOf = sample.askedAt;
    }
  }

  #delayOf({ sentAt }: Sample, now: number): Delay {
    return delayOf(now - sentAt - this.distanceMs, this.reported);
  }

  /** Discounts a pause of this process, during which it read no reply. */
  creditPause(pauseMs: number, now: number): void {
    if (this.unansweredSince < now) this.unansweredSince = Math.min(now, this.unansweredSince + pauseMs);
    for (const sample of this.#samples)
      if (sample.delay === undefined) sample.sentAt = Math.min(now, sample.sentAt + pauseMs);
  }

  /** Forgets the samples of a connection that has closed. */
  clear(): void {
    this.#samples = [];
    this.latest = noDelay;
    this.unansweredSince = Number.POSITIVE_INFINITY;
  }

  medianMs(now: number, measure: DelayMeasure): number {
    return medianOf(this.#samples.map((sample) => (sample.delay ?? this.#delayOf(sample, now))[measure]));
  }
}

/**
 * Finds the members that are slow but not dead, by comparing their delays (`peer-delay.ts`) with each other. No fixed
 * threshold makes a member slow, so nobody is slow in a cluster that is overloaded or slow everywhere.
 *
 * A verdict only decides who is preferred. Safety never depends on it, and a slow member still gets all its data.
 */

import type { Log } from '../../../ports/log.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { OwnDelays } from '../../../wire/gossip-messages.ts';
import type { NodeLimits } from '../../api/options.ts';
import type { Link } from './link.ts';
import { type Delay, type DelayMeasure, delayOf, medianOf, SAMPLES_KEPT } from './peer-delay.ts';

/** A member is slow if its delay exceeds this multiple of the delay of a majority without it, plus `floorMs`. */
const slowFactor = 4;
/** The number of heartbeat intervals for which a member stays marked as slow. A process that lacks CPU time sometimes replies promptly. */
const slowIntervals = 15;
/** The CPU time that a member reports is subtracted from its delay, up to this multiple of `floorMs`. */
const excusedFloors = 4;

/** This node and its peers. */
export interface DelaySources {
  readonly self: NodeId;
  readonly links: () => ReadonlyMap<NodeId, Link>;
  /** See `OwnDelays`. `busyMs` is that of the latest tick. */
  readonly own: () => OwnDelays;
}

export class SlowMembers {
  /** A smaller delay is never slow. Milliseconds. */
  readonly floorMs: number;
  readonly #sources: DelaySources;
  readonly #limits: NodeLimits;
  readonly #log: Log;
  /** The members that are slow among all, and until when at least. All times are monotonic milliseconds. */
  readonly #slowUntil: Map<NodeId, number> = new Map();
  #reviewAt = 0;
  /** The delays of this node's disk, one for each heartbeat interval, as its peers sample them. */
  readonly #ownSamples: Delay[] = [];
  /** The longest pause between this node's ticks, beyond `floorMs`: in each of the last intervals, and in the current one. */
  readonly #pausesMs: number[] = [];
  #pauseMs = 0;
  #tickedAt: number = Number.POSITIVE_INFINITY;
  /** The most CPU time between two ticks, in this heartbeat interval and in the one before. */
  #busyMs = 0;
  #earlierBusyMs = 0;
  #intervalEndsAt = 0;

  constructor(sources: DelaySources, limits: NodeLimits, log: Log) {
    this.floorMs = limits.heartbeatIntervalMs / 4;
    this.#sources = sources;
    this.#limits = limits;
    this.#log = log;
  }

  /** What this node reports about itself. */
  get own(): OwnDelays {
    return { storageMs: this.#sources.own().storageMs, busyMs: Math.max(this.#busyMs, this.#earlierBusyMs) };
  }

  /** Returns a member's delay; infinity unless it is live. Of its own delays, a node sees only that of its disk. */
  delayMsOf(id: NodeId, now: number, measure: DelayMeasure = 'totalMs'): number {
    if (id === this.#sources.self) return medianOf(this.#ownSamples.map((delay) => delay[measure]));
    const link = this.#sources.links().get(id);
    return link?.live === true ? link.delay.medianMs(now, measure) : Number.POSITIVE_INFINITY;
  }

  /**
   * Returns the delay within which `count` of the members answer, without `id`; infinity if too few are live. It is at least
   * this node's usual pause. A node that is itself starved finds a peer fast or slow by the chance of when both run.
   */
  delayMsWithout(id: NodeId, members: readonly NodeId[], count: number, now: number): number {
    const delays = members.filter((other) => other !== id).map((other) => this.delayMsOf(other, now));
    return Math.max(
      medianOf(this.#pausesMs),
      delays.sort((a, b) => a - b)[count - 1] ?? Number.POSITIVE_INFINITY,
    );
  }

  /**
   * Returns true if a live member is clearly slower than `count` of the others.
   *
   * The CPU time that the member reports is subtracted from its delay. A leader has more work than a follower, and
   * would otherwise count as slow just for leading. The subtraction is limited, because a member with a slow CPU
   * reports much CPU time too, and would never be found.
   */
  isSlowAmong(id: NodeId, members: readonly NodeId[], count: number, now: number): boolean {
    const totalMs = this.delayMsOf(id, now);
    if (totalMs <= this.floorMs || totalMs === Number.POSITIVE_INFINITY) return false;
    const delayMs = Math.max(
      this.delayMsOf(id, now, 'unexplainedMs'),
      totalMs - excusedFloors * this.floorMs,
    );
    return delayMs > this.floorMs + slowFactor * this.delayMsWithout(id, members, count, now);
  }

  /**
   * Like `isSlowAmong`, but it compares only with members that were fast in a recent reply. When all links turn slow at
   * once, a busy link shows that long before an idle one. The member on the busy link would then look slower than the
   * others, only because their samples are outdated.
   */
  isProvenSlowAmong(id: NodeId, members: readonly NodeId[], count: number, now: number): boolean {
    const totalMs = this.delayMsOf(id, now);
    const isProvenFast = (other: NodeId): boolean => {
      const delay = this.#sources.links().get(other)?.delay;
      if (delay === undefined) return other === this.#sources.self;
      return (
        now - delay.answeredAt <= 2 * this.#limits.heartbeatIntervalMs &&
        slowFactor * delay.latest.totalMs < totalMs
      );
    };
    return this.isSlowAmong(id, members.filter(isProvenFast), count, now);
  }

  /** Returns true if a live member, which may be this node, has recently been clearly slower than a majority of the live members. */
  has(id: NodeId): boolean {
    if (this.#slowUntil.size === 0 || !this.#slowUntil.has(id)) return false;
    return id === this.#sources.self || this.#sources.links().get(id)?.live === true;
  }

  /** Ends the verdict on a member at the next review. Its new process is judged by its own delays. */
  peerRestarted(id: NodeId): void {
    if (this.#slowUntil.has(id)) this.#slowUntil.set(id, 0);
  }

  /** Returns true if `has` has changed for any member. */
  tick(now: number): boolean {
    this.#pauseMs = Math.max(this.#pauseMs, now - this.#tickedAt - this.floorMs);
    this.#tickedAt = now;
    if (now >= this.#intervalEndsAt) {
      if (this.#pausesMs.push(this.#pauseMs) > SAMPLES_KEPT) this.#pausesMs.shift();
      this.#pauseMs = 0;
      this.#intervalEndsAt = now + this.#limits.heartbeatIntervalMs;
      if (this.#ownSamples.push(delayOf(0, this.own)) > SAMPLES_KEPT) this.#ownSamples.shift();
      this.#earlierBusyMs = this.#busyMs;
      this.#busyMs = 0;
    }
    this.#busyMs = Math.max(this.#busyMs, this.#sources.own().busyMs);
    if (now < this.#reviewAt) return false;
    this.#reviewAt = now + this.floorMs;
    return this.#review(now);
  }

  #review(now: number): boolean {
    const links = this.#sources.links();
    const live = [this.#sources.self];
    for (const [id, link] of links) if (link.live) live.push(id);
    const heldUntil = now + slowIntervals * this.#limits.heartbeatIntervalMs;
    let isChanged = false;
    for (const id of live) {
      if (!this.isSlowAmong(id, live, (live.length >> 1) + 1, now)) continue;
      if (!this.has(id)) {
        isChanged = true;
        this.#log.write('info', 'member-slow', { peer: id, delayMs: Math.round(this.delayMsOf(id, now)) });
      }
      this.#slowUntil.set(id, heldUntil);
    }
    for (const [id, until] of this.#slowUntil) {
      if (now < until) {
        // A starved member is often lost, and is still slow when it returns. If the verdict expired meanwhile, requests
        // would wait for the member after each return, until new samples showed its delay again.
        if (links.get(id)?.live === false) this.#slowUntil.set(id, heldUntil);
        continue;
      }
      isChanged = true;
      this.#slowUntil.delete(id);
      if (live.includes(id)) this.#log.write('info', 'member-no-longer-slow', { peer: id });
    }
    return isChanged;
  }
}

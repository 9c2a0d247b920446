/**
 * This node's local state for another member, beyond its gossip entry: when it was heard, whether a reply is
 * outstanding, whether it is being probed, and the verdict.
 *
 * *Liveness* uses signs of life from any source (`detector`). *Reachability* uses only replies to this node's
 * pings (`askedAt`). A member can be alive, as seen by others, and still be unreachable from here.
 */

import { type GossipStatus, STATUS_ALIVE } from './entry.ts';
import { Phi, type PhiOptions } from './phi.ts';

/** Sentinel for an unset time or member. */
export const NONE = -1;

export class Peer {
  number: number;
  /** Tracks signs of life from any source. */
  readonly detector: Phi;
  /** When a frame last arrived directly from it. */
  heardAt: number;
  /** Time of the oldest unanswered ping, or NONE. */
  askedAt: number = NONE;
  pingedAt: number = Number.NEGATIVE_INFINITY;
  /** Since when a reply to a message other than a ping has been expected, or NONE. */
  replyExpectedAt: number = NONE;
  /** When probing began, or NONE. */
  probingSince: number = NONE;
  /** When indirect probes were last requested. */
  requestedAt: number = Number.NEGATIVE_INFINITY;
  /** The member that relayed its last sign of life; its own number if that was direct. */
  heardThrough: number = NONE;
  /** When this node learned that the list marks it suspect or down. */
  accusedAt = 0;
  /** The gossip list's status, unless local evidence contradicts it. */
  localStatus: GossipStatus = STATUS_ALIVE;
  /** True if requests avoid it, because it does not answer pings or no member has heard it. */
  avoided = false;

  constructor(number: number, options: PhiOptions, now: number) {
    this.number = number;
    this.detector = new Phi(options, now);
    this.heardAt = now;
  }

  /** Updates the member numbers after the list has changed. */
  renumber(number: number, heardThrough: number): void {
    this.number = number;
    this.heardThrough = heardThrough;
  }

  /** Discounts a local pause from all timers. */
  creditPause(pauseMs: number, now: number): void {
    this.detector.creditPause(pauseMs, now);
    this.heardAt = Math.min(now, this.heardAt + pauseMs);
    if (this.askedAt !== NONE) this.askedAt = Math.min(now, this.askedAt + pauseMs);
    if (this.replyExpectedAt !== NONE) this.replyExpectedAt = Math.min(now, this.replyExpectedAt + pauseMs);
    if (this.probingSince !== NONE) this.probingSince = Math.min(now, this.probingSince + pauseMs);
    this.accusedAt = Math.min(now, this.accusedAt + pauseMs);
  }
}

/**
 * Tracks each member's epoch from its frame headers. It requests the topology from a member that is ahead,
 * and sends it to members that are behind. Both are rate-limited, to avoid a burst of messages at each new
 * epoch.
 */

import { writeAsk, writeTopology } from '../../../wire/topology-messages.ts';
import type { Link } from '../peers/links.ts';
import type { TopologyContext } from './dependencies.ts';

/** Interval between requests to a member that is ahead, in milliseconds. */
const requestEveryMs = 200;
/** Interval between sends to a member that is behind, in milliseconds. */
const sendEveryMs = 500;

/**
 * Delay before a newly installed epoch is passed on, in milliseconds. Its proposer has already sent it to all
 * members; without the delay, a hundred members would exchange ten thousand messages.
 */
const sendAfterMs = 200;
/** Maximum sends per tick, since an epoch may be a megabyte in size. */
const sendsMax = 4;

/** A member's last known epoch. */
interface Peer {
  readonly link: Link;
  /** The epoch in the header of its last frame; 0 if the header had none. */
  epoch: number;
  requestedAt: number;
  sentAt: number;
}

export class EpochTracker {
  readonly #context: TopologyContext;
  readonly #peers: Map<string, Peer> = new Map();
  #requestAt = 0;
  /** The epoch that is sent to members that are behind, and when it was installed. */
  #epoch = 0;
  #epochAt = 0;

  constructor(context: TopologyContext) {
    this.#context = context;
  }

  /** Forgets the members whose links a new epoch removed or replaced. */
  linksChanged(): void {
    const { links } = this.#context;
    for (const [id, { link }] of this.#peers) {
      if (links.get(id) !== link) this.#peers.delete(id);
    }
  }

  /** Records the epoch of a member's frame. @returns true if it changed. */
  recordEpoch(link: Link, epoch: number): boolean {
    const known = this.#peers.get(link.member.id);
    if (known?.link === link) {
      if (known.epoch === epoch) return false;
      known.epoch = epoch;
      return true;
    }
    const never = Number.NEGATIVE_INFINITY;
    this.#peers.set(link.member.id, { link, epoch, requestedAt: never, sentAt: never });
    return true;
  }

  /** Returns true if a frame from the member has arrived. */
  isHeard(link: Link): boolean {
    return this.#peers.get(link.member.id)?.link === link;
  }

  /** True if a frame from any member has arrived. */
  get isAnyHeard(): boolean {
    return this.#peers.size > 0;
  }

  /** Returns a member's epoch; 0 if unknown. */
  epochOf(link: Link): number {
    const peer = this.#peers.get(link.member.id);
    return peer?.link === link ? peer.epoch : 0;
  }

  /** The highest epoch of any connected member; 0 for none. */
  get epochMax(): number {
    let most = 0;
    for (const { link, epoch } of this.#peers.values()) if (link.up && epoch > most) most = epoch;
    return most;
  }

  /**
   * Requests the topology from one member that is ahead of `known`, and sends it to members that are behind
   * `epoch`.
   */
  tick(now: number, known: number, epoch: number, bytesOf: () => Uint8Array): void {
    if (epoch !== this.#epoch) {
      this.#epoch = epoch;
      this.#epochAt = now;
    }
    let left = now - this.#epochAt < sendAfterMs ? 0 : sendsMax;
    let best: Peer | undefined;
    for (const peer of this.#peers.values()) {
      if (!peer.link.up) continue;
      if (peer.epoch > known) best = better(best, peer);
      else if (peer.epoch < epoch && left > 0 && this.#sendIfDue(peer, now, bytesOf)) left--;
    }
    if (best === undefined || now < this.#requestAt) return;
    this.#requestAt = now + requestEveryMs;
    best.requestedAt = now;
    this.requestEpoch(best.link, known);
  }

  /** Requests a member's topology. @param known this node's latest epoch, installed or pending */
  requestEpoch(link: Link, known: number): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writeAsk(writer, known);
  }

  /** @returns true if the epoch was sent */
  #sendIfDue(peer: Peer, now: number, bytesOf: () => Uint8Array): boolean {
    if (now - peer.sentAt < sendEveryMs) return false;
    peer.sentAt = now;
    this.#send(peer.link, bytesOf());
    return true;
  }

  /** Sends an epoch to a member regardless of the rate limit, and restarts that limit's interval. */
  sendEpoch(link: Link, now: number, value: Uint8Array): void {
    const peer = this.#peers.get(link.member.id);
    if (peer?.link === link) peer.sentAt = now;
    this.#send(link, value);
  }

  #send(link: Link, value: Uint8Array): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writeTopology(writer, value);
  }
}

/** Returns the peer with the later epoch or, on a tie, the one asked less recently. */
function better(best: Peer | undefined, other: Peer): Peer {
  if (best === undefined || other.epoch > best.epoch) return other;
  return other.epoch === best.epoch && other.requestedAt < best.requestedAt ? other : best;
}

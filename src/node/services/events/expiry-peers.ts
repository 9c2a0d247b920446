/** What the backlog of `expired` events (`expiry-backlog.ts`) sends to other nodes, and knows about them. */

import type { NodeId } from '../../../ports/transport.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import { type Expiry, type ExpiryMessage, writeExpiryMessage } from '../../../wire/expiry-messages.ts';
import type { EventsContext } from './dependencies.ts';

/** A peer's WORKING counts for this many milliseconds. */
const workingValidMs = 1500;
/** A member that is unreachable but not marked down holds events back for this multiple of `limits.silenceMaxMs`. */
const holdSilences = 3;
/** The most bytes of keys that one `send` shares with a peer, and the bytes that a key takes beyond its own. */
const sharedBytesMax = 256 * 1024;
const expiryOverheadBytes = 12;

export class ExpiryPeers {
  readonly #context: EventsContext;
  /** For each peer, the reported keys that it has not been told of yet. */
  readonly #reported: Map<NodeId, Expiry[]> = new Map();
  /** For each peer, the rest of the backlog that is being shared with it. */
  readonly #sharing: Map<NodeId, Iterator<Expiry>> = new Map();
  /** Each peer's latest WORKING, and when it arrived. */
  readonly #working: Map<NodeId, { readonly expireAt: number; readonly at: number }> = new Map();
  #unreachableSince: ReadonlyMap<NodeId, number> = new Map();

  constructor(context: EventsContext) {
    this.#context = context;
  }

  /** Queues a REPORTED for the key's other replicas. */
  reported(expiry: Expiry): void {
    const { plans, self, links } = this.#context;
    for (const id of plans.of(rowKeySlot(expiry.rowKey)).targets) {
      if (id === self || !links.isLive(id)) continue;
      this.#reported.getOrInsert(id, []).push(expiry);
    }
  }

  /** Starts to send a peer an OWED for those of the keys that it replicates. */
  share(peer: NodeId, expiries: Iterator<Expiry>): void {
    this.#sharing.set(peer, expiries);
  }

  get isSharing(): boolean {
    return this.#sharing.size > 0;
  }

  send(): void {
    for (const [peer, expiries] of this.#reported) this.#sendTo(peer, { kind: 'reported', expiries });
    this.#reported.clear();
    for (const [peer, rest] of this.#sharing) this.#shareSome(peer, rest);
  }

  #shareSome(peer: NodeId, rest: Iterator<Expiry>): void {
    const expiries: Expiry[] = [];
    for (let bytes = 0; bytes < sharedBytesMax;) {
      const next = rest.next();
      if (next.done === true) {
        this.#sharing.delete(peer);
        break;
      }
      const { rowKey } = next.value;
      if (!this.#context.plans.of(rowKeySlot(rowKey)).targets.includes(peer)) continue;
      expiries.push(next.value);
      bytes += rowKey.length + expiryOverheadBytes;
    }
    if (expiries.length > 0) this.#sendTo(peer, { kind: 'owed', expiries });
  }

  #sendTo(peer: NodeId, message: ExpiryMessage): void {
    const { links } = this.#context;
    const link = links.get(peer);
    const writer = link && links.oneWayWriter(link);
    if (writer !== undefined) writeExpiryMessage(writer, message);
  }

  announceWork(expireAt: number): void {
    for (const { member } of this.#context.links.all())
      this.#sendTo(member.id, { kind: 'working', expireAt });
  }

  working(peer: NodeId, expireAt: number): void {
    this.#working.set(peer, { expireAt, at: this.#context.now() });
  }

  /** Returns the earliest expiry that a peer is about to report, or infinity. */
  workOf(peer: NodeId): number {
    return this.#working.get(peer)?.expireAt ?? Number.POSITIVE_INFINITY;
  }

  /** Drops the outdated announcements, and returns the least `workOf` of all peers. */
  earliestWork(now: number): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const [peer, { expireAt, at }] of this.#working) {
      if (now - at > workingValidMs || !this.#context.links.isLive(peer)) this.#working.delete(peer);
      else earliest = Math.min(earliest, expireAt);
    }
    return earliest;
  }

  /**
   * Returns true if a member has just become unreachable, or has not connected since this node started. It may be running,
   * and its subscribers would miss an event that is published now. Call it on every tick.
   */
  isAnyAwaited(now: number): boolean {
    const { links, limits } = this.#context;
    let unreachable: Map<NodeId, number> | undefined;
    let isAwaited = false;
    for (const { live, member } of links.all()) {
      if (live) continue;
      const since = this.#unreachableSince.get(member.id) ?? now;
      unreachable ??= new Map();
      unreachable.set(member.id, since);
      isAwaited ||= !links.isDown(member.id) && now - since < holdSilences * limits.silenceMaxMs;
    }
    this.#unreachableSince = unreachable ?? noMembers;
    return isAwaited;
  }
}

const noMembers: ReadonlyMap<NodeId, number> = new Map();

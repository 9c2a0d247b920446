/**
 * The subscriptions that other nodes have announced, so that a message is sent only to nodes with receivers, and
 * can be counted without their replies.
 *
 * A peer's interest is unknown if it is new or some of its frames were lost. It then receives every message
 * until it announces its full set.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { matchesGlob } from '../../../base/glob.ts';
import type { NodeId } from '../../../ports/transport.ts';
import {
  type InterestKind,
  isTopicOfKey,
  TOPIC_CHANNEL,
  TOPIC_PATTERN,
  type TopicKind,
} from '../../api/pubsub.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { MissedMessages } from './missed-messages.ts';

/** A peer and the names that its clients subscribe to. */
export class PeerInterest {
  readonly link: Link;
  /** The number of subscribers of each name, by kind. */
  readonly names: readonly Map<ByteString, number>[] = [new Map(), new Map(), new Map(), new Map()];
  /** The number of the last local change that it acknowledged; -1 if none on this connection. */
  confirmed = -1;
  /** Monotonic time at which local interest was last sent to it. */
  announcedAt = 0;
  /** The number of the last local change in the last full set that it was sent. */
  snapshotChange = -1;
  readonly missed: MissedMessages = new MissedMessages();

  constructor(link: Link) {
    this.link = link;
  }
}

/** Peers, each with the number of receivers that it has announced. */
export type Recipients = ReadonlyMap<PeerInterest, number>;

const noPeers: Recipients = new Map();

export class Interest {
  readonly #peers: Map<NodeId, PeerInterest> = new Map();
  /** Peers that have not announced their full set, or that lost a frame since. */
  readonly unknown: Set<PeerInterest> = new Set();
  /** The peers interested in each name, by kind. */
  readonly #interested: readonly Map<ByteString, Map<PeerInterest, number>>[] = [
    new Map(),
    new Map(),
    new Map(),
    new Map(),
  ];

  /** The number of `topicOfKey` names that peers have announced. */
  keyTopics = 0;

  get peers(): IterableIterator<PeerInterest> {
    return this.#peers.values();
  }

  of(link: Link): PeerInterest | undefined {
    const peer = this.#peers.get(link.member.id);
    return peer?.link === link ? peer : undefined;
  }

  /** Replaces the set of peers. */
  setLinks(links: Iterable<Link>): void {
    const staying = new Set<Link>(links);
    for (const [id, peer] of this.#peers) {
      if (staying.delete(peer.link)) continue;
      this.#clear(peer);
      this.unknown.delete(peer);
      this.#peers.delete(id);
    }
    for (const link of staying) {
      const peer = new PeerInterest(link);
      this.#peers.set(link.member.id, peer);
      this.unknown.add(peer);
    }
  }

  /** Marks a peer's interest as unknown after frames were lost. */
  markUnknown(peer: PeerInterest): void {
    this.unknown.add(peer);
  }

  /** Clears a peer's interest because it is about to announce its full set. */
  beginSnapshot(peer: PeerInterest): void {
    this.#clear(peer);
    this.unknown.delete(peer);
  }

  change(peer: PeerInterest, kind: InterestKind, name: ByteString, subscribers: number | undefined): void {
    const interested = this.#interested[kind]!;
    const peers = interested.get(name);
    const before = interested.size;
    if (subscribers !== undefined) {
      peer.names[kind]!.set(name, subscribers);
      if (peers === undefined) interested.set(name, new Map([[peer, subscribers]]));
      else peers.set(peer, subscribers);
    } else if (peer.names[kind]!.delete(name) && peers?.delete(peer) === true && peers.size === 0) {
      interested.delete(name);
    }
    if (isTopicOfKey(kind, name)) this.keyTopics += interested.size - before;
  }

  #clear(peer: PeerInterest): void {
    for (const kind of [0, 1, 2, 3] as const) {
      for (const name of peer.names[kind]!.keys()) this.change(peer, kind, name, undefined);
    }
  }

  isWanted(kind: InterestKind, name: ByteString): boolean {
    return this.#interested[kind]!.has(name);
  }

  /** Returns the peers that have, or may have, receivers for a channel. */
  ofChannel(kind: TopicKind, channel: ByteString): Recipients {
    const peers = this.#interested[kind]!.get(channel);
    const patterns = this.#interested[TOPIC_PATTERN]!;
    if (this.unknown.size === 0 && (kind !== TOPIC_CHANNEL || patterns.size === 0)) return peers ?? noPeers;
    const all = new Map(peers);
    for (const peer of this.unknown) all.getOrInsert(peer, 0);
    if (kind !== TOPIC_CHANNEL) return all;
    for (const [pattern, matching] of patterns) {
      if (!matchesGlob(pattern, channel)) continue;
      for (const [peer, subscribers] of matching) all.set(peer, (all.get(peer) ?? 0) + subscribers);
    }
    return all;
  }

  /** Returns the peers that have, or may have, subscriptions to exactly this name. */
  ofName(kind: InterestKind, name: ByteString): Recipients {
    const all = new Map(this.#interested[kind]!.get(name));
    for (const peer of this.unknown) if (!all.has(peer)) all.set(peer, 0);
    return all;
  }
}

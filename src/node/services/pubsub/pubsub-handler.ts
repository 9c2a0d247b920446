/**
 * Publish/subscribe across nodes.
 *
 * Once per iteration, each node announces the changes to the names that its clients subscribe to, and to their numbers of
 * subscribers. SUBSCRIBE and UNSUBSCRIBE are answered after every live peer has acknowledged that. A message goes directly
 * from the publishing node to those with receivers, and each replies with its count. For a peer that is slow
 * (`slow-waits.ts`), silent or in another site, the announced count stands in for the reply. Nothing is stored or retried: if
 * a message is lost between two nodes, its subscribers are disconnected (`missed-messages.ts`).
 *
 * docs/internals/publish-subscribe.md explains why interest is announced instead of broadcasting messages.
 */

import { BYTES_EMPTY, type ByteReader, type ByteString, type ByteWriter } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type RowKey, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import type { Topology } from '../../../topology/topology.ts';
import { FAMILY_PUBSUB } from '../../../wire/messages.ts';
import {
  PROTOCOL_VERSION_SUBSCRIBER_COUNTS,
  PUBSUB_COUNT,
  PUBSUB_INTEREST,
  PUBSUB_KNOWN,
  PUBSUB_PUBLISH,
  PUBSUB_RECEIVED,
  PUBSUB_RESEND,
  readInterest,
  readInterestKind,
  readTopicKind,
  type TopicChange,
  writeCountSubscribers,
  writeInterest,
  writeKnown,
  writePublish,
  writeReceived,
  writeResend,
} from '../../../wire/pubsub-messages.ts';
import type { NodeLimits } from '../../api/options.ts';
import {
  type InterestKind,
  MESSAGE_BYTES_MAX,
  type PubSubApi,
  type PubSubStats,
  type Subscriber,
  TOPIC_CHANNEL,
  TOPIC_NODES,
  TOPIC_PATTERN,
  TOPIC_SHARD,
  type TopicKind,
  topicOfKey,
} from '../../api/pubsub.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link, Links } from '../../cluster/peers/links.ts';
import { hasWaitedForSlow, SLOW_WAIT_MS } from '../../cluster/peers/slow-waits.ts';
import type { Groups } from '../../logged/groups.ts';
import { DeliveryQueue } from './delivery-queue.ts';
import { Interest, type PeerInterest, type Recipients } from './interest.ts';
import { channelOfNotice, MISSED_TOPIC, type MissedMessages } from './missed-messages.ts';
import { bytesOfSubscriptions, SubscriptionTable } from './subscription-table.ts';

/**
 * Maximum bytes of messages in flight to peers; this much fits in the connection queues alongside other
 * traffic.
 */
const inFlightBytesMax = 32 * 1024 * 1024;
/** A peer that has not acknowledged an announcement after this time is sent the full set again. */
const retryMs = 500;

const kinds = [TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD, TOPIC_NODES] as const;

/** The parts of the node that the handler uses. */
export interface PubSubContext {
  readonly self: NodeId;
  readonly groups: { readonly directory: Pick<Groups['directory'], 'leadersOf'> };
  readonly links: Pick<Links, 'all' | 'writer' | 'isNear' | 'isSlow'>;
  readonly limits: Pick<NodeLimits, 'requestsMax' | 'requestTimeoutMs' | 'tableBytesMax'>;
  /** Monotonic time in milliseconds. */
  now(): number;
}

/** An in-flight request whose replies are receiver counts. */
interface CountRequest {
  /** Peers that have not replied yet, each with the count that it had announced. */
  readonly waiting: Map<Link, number>;
  readonly bytes: number;
  readonly sentAt: number;
  receivers: number;
  /** True if a peer was given up that may not have received the request. */
  isInDoubt: boolean;
  /** See `PubSubApi.publish`. */
  readonly isRepeatedIfInDoubt: boolean;
  readonly done: (receivers: number, isInDoubt: boolean) => void;
}

/** Writes a request to a peer. The writer is undefined if nothing can be sent to that peer now. */
type WriteRequest = (writer: ByteWriter | undefined, id: number, peer: PeerInterest) => void;

/** A step of SUBSCRIBE or UNSUBSCRIBE that waits for the peers' acknowledgements. */
interface Wait {
  /** The number of the change that announces it. */
  readonly change: number;
  /** When the command began. Its steps share one time limit for a slow member. */
  readonly since: number;
  readonly proceed: () => void;
}

/** What the peers are to learn: a node topic, a client's name, a higher count, or a lower one. */
const steps = ['node-topic', 'name', 'added', 'leaving'] as const;
type Step = (typeof steps)[number];

export class PubSubHandler implements FamilyHandler, PubSubApi {
  readonly family: number = FAMILY_PUBSUB;
  readonly #context: PubSubContext;
  /** Schedules the end of the iteration. */
  readonly #wake: () => void;
  readonly #own: SubscriptionTable = new SubscriptionTable();
  readonly #queue: DeliveryQueue;
  readonly #interest: Interest = new Interest();
  /** Names added, removed or with another count since the last announcement, by kind. */
  readonly #changed: readonly Set<ByteString>[] = [new Set(), new Set(), new Set(), new Set()];
  /** The number of the last change announced. */
  #change = 0;
  /** Each is ordered by both `change` and `since`, so only its first entry needs checking. */
  readonly #waits: Readonly<Record<Step, Set<Wait>>> = {
    'node-topic': new Set(),
    name: new Set(),
    added: new Set(),
    leaving: new Set(),
  };
  readonly #requests: Map<number, CountRequest> = new Map();
  #inFlightBytes = 0;
  #requestId = 0;
  /** The `topicOfKey` names of watched keys that changed in this iteration. */
  readonly #changedKeys: Set<ByteString> = new Set();
  /** Called after a peer has announced its interest. */
  onInterest: (() => void) | undefined = undefined;
  #viewChanges = 0;
  #published = 0;
  #forwarded = 0;

  constructor(context: PubSubContext, wake: () => void) {
    this.#context = context;
    this.#wake = wake;
    this.#queue = new DeliveryQueue(this.#own, wake);
    this.#interest.setLinks(context.links.all());
  }

  get stats(): PubSubStats {
    return {
      channels: this.#own.size(TOPIC_CHANNEL),
      patterns: this.#own.size(TOPIC_PATTERN),
      shardChannels: this.#own.size(TOPIC_SHARD),
      published: this.#published,
      forwarded: this.#forwarded,
      delivered: this.#queue.delivered,
      dropped: this.#queue.dropped,
    };
  }

  get viewChanges(): number {
    return this.#viewChanges;
  }

  // Requests from local clients.

  subscribe(
    kind: InterestKind,
    names: readonly ByteString[],
    subscriber: Subscriber,
    done: (error: CodedError | undefined) => void,
  ): void {
    const { tableBytesMax } = this.#context.limits;
    const bytes = bytesOfSubscriptions(names);
    if (this.#own.bytes + bytes > tableBytesMax) {
      const message = `the subscriptions of this node would take more than ${tableBytesMax} bytes, which is the limit; none was added`;
      done(new CodedError(bytes > tableBytesMax ? 'invalid' : 'overloaded', 'none', message));
      return;
    }
    for (const name of names) if (this.#own.expect(kind, name)) this.#markChanged(kind, name);
    const since = this.#context.now();
    // The subscription takes effect only when all peers send its messages, so that it has no gap. It is counted only from
    // then on, so that no publisher counts a subscriber that does not get the message.
    this.#afterAnnounced(kind === TOPIC_NODES ? 'node-topic' : 'name', since, () => {
      for (const name of names) this.#own.add(kind, name, subscriber);
      if (kind === TOPIC_NODES) {
        done(undefined);
        return;
      }
      for (const name of names) this.#markChanged(kind, name);
      this.#own.held.begin(subscriber);
      this.#afterAnnounced('added', since, () => this.#answerSubscribe(subscriber, done));
    });
  }

  #answerSubscribe(subscriber: Subscriber, done: (error: undefined) => void): void {
    this.#own.held.end(
      subscriber,
      () => done(undefined),
      (message) => {
        if (this.#own.isSubscribed(message.kind, message.name, subscriber)) subscriber.take(message);
      },
    );
  }

  unsubscribe(
    kind: InterestKind,
    names: Iterable<ByteString>,
    subscriber: Subscriber,
    done?: () => void,
  ): void {
    if (done === undefined) {
      for (const name of names) if (this.#own.remove(kind, name, subscriber)) this.#markChanged(kind, name);
      return;
    }
    const leaving = [...names].filter((name) => this.#own.leave(kind, name, subscriber));
    if (leaving.length === 0) {
      done();
      return;
    }
    for (const name of leaving) this.#markChanged(kind, name);
    this.#afterAnnounced('leaving', this.#context.now(), () => {
      this.unsubscribe(kind, leaving, subscriber);
      done();
    });
  }

  publish(
    kind: TopicKind,
    channel: ByteString,
    payload: Uint8Array,
    done: (error: CodedError | undefined, receivers: number, isInDoubt?: boolean) => void,
    isRepeatedIfInDoubt = false,
  ): void {
    const bytes = channel.length + payload.length;
    if (bytes > MESSAGE_BYTES_MAX) {
      const message = `a message of ${bytes} bytes with its channel, and the limit is ${MESSAGE_BYTES_MAX}`;
      done(new CodedError('invalid', 'none', message), 0);
      return;
    }
    const peers = this.#withOutdated(this.#interest.ofChannel(kind, channel));
    if (peers.size === 0) {
      if (!this.#queue.submit(kind, channel, payload, (receivers) => done(undefined, receivers))) {
        done(overloaded(), 0);
        return;
      }
      this.#notePublished(kind, channel, peers);
      return;
    }
    if (
      this.#inFlightBytes + bytes > inFlightBytesMax ||
      this.#requests.size >= this.#context.limits.requestsMax
    ) {
      done(overloaded(), 0);
      return;
    }
    const ask: WriteRequest = (writer, id, { missed }) => {
      if (writer === undefined) {
        missed.notSent(kind, channel);
        return;
      }
      this.#forwarded++;
      missed.sent(id, kind, channel);
      writePublish(writer, id, kind, channel, payload);
    };
    let here = -1;
    let elsewhere = -1;
    let isInDoubt = false;
    const answer = (): void => {
      if (here >= 0 && elsewhere >= 0) done(undefined, here + elsewhere, isInDoubt);
    };
    const isAccepted = this.#queue.submit(kind, channel, payload, (receivers) => {
      here = receivers;
      answer();
    });
    if (!isAccepted) {
      done(overloaded(), 0);
      return;
    }
    this.#notePublished(kind, channel, peers);
    const onCounted = (receivers: number, mayBeLost: boolean): void => {
      elsewhere = receivers;
      isInDoubt = mayBeLost;
      answer();
    };
    this.#ask(peers, bytes, ask, onCounted, (link) => this.#context.links.isNear(link), isRepeatedIfInDoubt);
  }

  /**
   * Adds the live peers whose announcements may be outdated here. A peer confirms a SUBSCRIBE without this node once it has
   * waited in vain, so a node that lags would otherwise withhold the messages of that subscription.
   */
  #withOutdated(recipients: Recipients): Recipients {
    const now = this.#context.now();
    let all: Map<PeerInterest, number> | undefined;
    for (const peer of this.#interest.peers) {
      const { live, delay } = peer.link;
      if (!live || now - delay.currentAsOf < SLOW_WAIT_MS.patient || recipients.has(peer)) continue;
      all ??= new Map(recipients);
      all.set(peer, 0);
      // A large cluster seldom pings over an idle link.
      delay.watchedUntil = Math.max(delay.watchedUntil, now + SLOW_WAIT_MS.patient);
    }
    return all ?? recipients;
  }

  /** A peer that is down may have subscribers that it could not announce. */
  #notePublished(kind: TopicKind, channel: ByteString, recipients: Recipients): void {
    this.#published++;
    for (const peer of this.#interest.peers)
      if (!peer.link.live && !recipients.has(peer)) peer.missed.notSent(kind, channel);
  }

  count(kind: TopicKind, name: ByteString, done: (subscribers: number) => void): void {
    const own = this.#own.count(kind, name);
    const ask: WriteRequest = (writer, id) => writer && writeCountSubscribers(writer, id, kind, name);
    this.#ask(this.#interest.ofName(kind, name), 0, ask, (others) => done(own + others));
  }

  countAnnounced(kind: TopicKind, name: ByteString): number {
    let count = this.#own.count(kind, name);
    for (const { link, names } of this.#interest.peers) if (link.up) count += names[kind]!.get(name) ?? 0;
    return count;
  }

  names(kind: InterestKind): ReadonlySet<ByteString> {
    const names = new Set(this.#own.names(kind).filter((name) => this.#own.announced(kind, name) !== 0));
    for (const { link, names: theirs } of this.#interest.peers) {
      // The clients of a silent peer are still sent their messages.
      if (!(kind === TOPIC_NODES ? link.live : link.up)) continue;
      for (const [name, subscribers] of theirs[kind]!) if (subscribers > 0) names.add(name);
    }
    return names;
  }

  subscribedNodes(name: ByteString): readonly NodeId[] {
    const peers = [...this.#interest.peers].filter(({ names }) => names[TOPIC_NODES]!.has(name));
    return peers.map(({ link }) => link.member.id);
  }

  hasSubscribedNode(name: ByteString): boolean {
    return this.#own.has(TOPIC_NODES, name) || this.#interest.isWanted(TOPIC_NODES, name);
  }

  /** Returns the peers that subscribe, or may subscribe, to a node topic. */
  peersInterestedIn(name: ByteString): readonly Link[] {
    return [...this.#interest.ofName(TOPIC_NODES, name).keys()].map(({ link }) => link);
  }

  /** True if any node subscribes to the node topic of a key. Every write checks this. */
  get hasNodeTopics(): boolean {
    return this.#own.keyTopics > 0 || this.#interest.keyTopics > 0;
  }

  /**
   * Called when a local row changes, only if `hasNodeTopics`. If this node leads the key's group in its site, it
   * notifies the subscribers of `topicOfKey` at the end of the iteration. Notifications are not acknowledged
   * and may be lost.
   */
  rowChanged(rowKey: RowKey): void {
    const { groups, self } = this.#context;
    const name = topicOfKey(rowKeyUserKey(rowKey));
    if (!this.hasSubscribedNode(name)) return;
    if (groups.directory.leadersOf('site', rowKeySlot(rowKey))[0] !== self) return;
    this.#changedKeys.add(name);
    this.#wake();
  }

  #notifyChangedKeys(): void {
    if (this.#changedKeys.size === 0) return;
    const changedKeys = [...this.#changedKeys];
    this.#changedKeys.clear();
    for (const name of changedKeys) {
      for (const link of this.peersInterestedIn(name)) {
        const writer = this.#context.links.writer(link);
        if (writer !== undefined) writePublish(writer, 0, TOPIC_NODES, name, BYTES_EMPTY);
      }
      this.#own.deliver(TOPIC_NODES, name, BYTES_EMPTY);
    }
  }

  // Requests to peers.

  /** Requests a count from each peer and passes the sum to `done`. A peer that cannot be sent the request counts as 0. */
  #ask(
    peers: Recipients,
    bytes: number,
    write: WriteRequest,
    done: CountRequest['done'],
    isAwaited: (link: Link) => boolean = () => true,
    isRepeatedIfInDoubt = false,
  ): void {
    const id = this.#nextRequestId();
    const waiting = new Map<Link, number>();
    let receivers = 0;
    for (const [peer, announced] of peers) {
      const { link } = peer;
      const writer = this.#context.links.writer(link);
      write(writer, id, peer);
      if (writer === undefined) continue;
      // A silent peer may still receive it, but is not waited for.
      if (link.live && isAwaited(link)) waiting.set(link, announced);
      else receivers += announced;
    }
    if (waiting.size === 0) {
      done(receivers, false);
      return;
    }
    this.#inFlightBytes += bytes;
    this.#requests.set(id, {
      waiting,
      bytes,
      sentAt: this.#context.now(),
      receivers,
      isInDoubt: false,
      isRepeatedIfInDoubt,
      done,
    });
  }

  #nextRequestId(): number {
    this.#requestId = (this.#requestId + 1) >>> 0;
    return this.#requestId;
  }

  #sendNotices({ link, missed }: PeerInterest): void {
    const writer = missed.hasNotices && link.live ? this.#context.links.writer(link) : undefined;
    if (writer !== undefined) missed.writeNotices(writer, () => this.#nextRequestId());
  }

  /** @param receivers undefined if the peer was given up. Its subscribers then get the message or lose their connections. */
  #answered(id: number, request: CountRequest, link: Link, receivers: number | undefined): void {
    const announced = request.waiting.get(link);
    if (announced === undefined) return;
    request.waiting.delete(link);
    request.receivers += receivers ?? announced;
    if (request.waiting.size === 0) this.#finish(id, request);
  }

  /**
   * Stops waiting for a peer whose frames may be lost.
   * @param missed given if its unconfirmed messages count as lost
   */
  #giveUp(link: Link, missed?: MissedMessages): void {
    const requests = [...this.#requests].filter(([, { waiting }]) => waiting.has(link));
    for (const [id, request] of requests) this.#doubt(id, request, link);
    // This precedes the replies, which may publish further messages.
    missed?.framesLost();
    for (const [id, request] of requests) this.#answered(id, request, link, undefined);
  }

  /** A subscriber must keep its connection if its message is going to be repeated, or it could miss the repetition. */
  #doubt(id: number, request: CountRequest, link: Link): void {
    request.isInDoubt = true;
    if (request.isRepeatedIfInDoubt) this.#interest.of(link)?.missed.confirmed(id);
  }

  #finish(id: number, request: CountRequest): void {
    this.#requests.delete(id);
    this.#inFlightBytes -= request.bytes;
    request.done(request.receivers, request.isInDoubt);
  }

  // Announcing local interest.

  #markChanged(kind: InterestKind, name: ByteString): void {
    this.#changed[kind]!.add(name);
    this.#wake();
  }

  get #hasChanges(): boolean {
    return this.#changed.some(({ size }) => size > 0);
  }

  #announceChanges(): void {
    if (!this.#hasChanges) return;
    this.#change++;
    const changes: TopicChange[] = [];
    for (const kind of kinds) {
      for (const name of this.#changed[kind]!) {
        changes.push({ kind, name, subscribers: this.#own.announced(kind, name) });
      }
      this.#changed[kind]!.clear();
    }
    for (const peer of this.#interest.peers) {
      const writer = this.#context.links.writer(peer.link);
      if (writer === undefined) continue;
      peer.announcedAt = this.#context.now();
      writeInterest(writer, peer.link.version, this.#change, false, changes);
    }
  }

  #announceAll(peer: PeerInterest): void {
    const writer = this.#context.links.writer(peer.link);
    if (writer === undefined) return;
    peer.announcedAt = this.#context.now();
    peer.snapshotChange = this.#change;
    writeInterest(writer, peer.link.version, this.#change, true, this.#all());
  }

  *#all(): Generator<TopicChange> {
    for (const kind of kinds)
      for (const name of this.#own.names(kind))
        yield { kind, name, subscribers: this.#own.announced(kind, name) };
  }

  /** Returns the live peers that have not acknowledged a change. */
  #peersUnawareOf(change: number): readonly NodeId[] {
    const peers = [...this.#interest.peers].filter(({ link, confirmed }) => link.live && confirmed < change);
    return peers.map(({ link }) => link.member.id);
  }

  /** Calls `proceed` once the peers know all changes so far. */
  #afterAnnounced(step: Step, since: number, proceed: () => void): void {
    const change = this.#hasChanges ? this.#change + 1 : this.#change;
    if (this.#peersUnawareOf(change).length === 0) proceed();
    else this.#waits[step].add({ change, since, proceed });
  }

  #completeWaits(): void {
    for (const step of steps) {
      for (const wait of this.#waits[step]) {
        if (!this.#isOver(step, wait)) break;
        this.#waits[step].delete(wait);
        wait.proceed();
      }
    }
  }

  #isOver(step: Step, { change, since }: Wait): boolean {
    if (step === 'added' && this.#own.held.isFull) return true;
    const unaware = this.#peersUnawareOf(change);
    // Other members than the slow one report the changes of a key.
    const patience = step === 'node-topic' ? 'brief' : 'patient';
    const waitedMs = this.#context.now() - since;
    return unaware.length === 0 || hasWaitedForSlow(this.#context.links, unaware, waitedMs, patience);
  }

  // Peer messages.

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const peer = this.#interest.of(link);
    if (type === PUBSUB_INTEREST) this.#interestFrom(link, peer, id, reader);
    else if (type === PUBSUB_PUBLISH) {
      const kind = readInterestKind(reader);
      const channel = reader.text();
      const payload = reader.blob();
      if (kind === TOPIC_NODES) {
        if (channel === MISSED_TOPIC) this.#own.reportMissed(channelOfNotice(payload));
        else this.#own.deliver(kind, channel, BYTES_EMPTY);
        return;
      }
      const { generation } = link;
      const answer = (receivers: number): void => {
        const writer = link.generation === generation ? this.#context.links.writer(link) : undefined;
        if (writer !== undefined) writeReceived(writer, id, receivers);
      };
      if (this.#queue.submit(kind, channel, payload, answer)) return;
      this.#own.reportMissed({ kind, name: channel });
      answer(0);
    } else if (type === PUBSUB_RECEIVED) {
      const receivers = reader.u32();
      peer?.missed.confirmed(id);
      const request = this.#requests.get(id);
      if (request !== undefined) this.#answered(id, request, link, receivers);
    } else if (type === PUBSUB_KNOWN) {
      if (peer !== undefined) peer.confirmed = Math.max(peer.confirmed, id);
      this.#completeWaits();
    } else if (type === PUBSUB_RESEND) {
      // A full set that was sent after this change is on its way.
      if (peer !== undefined && id > peer.snapshotChange) this.#announceAll(peer);
    } else if (type === PUBSUB_COUNT) {
      const count = this.#own.count(readTopicKind(reader), reader.text());
      const writer = this.#context.links.writer(link);
      if (writer !== undefined) writeReceived(writer, id, count);
    } else throw new CodedError('protocol', 'none', `pubsub message of unknown type ${type}`);
  }

  #interestFrom(link: Link, peer: PeerInterest | undefined, id: number, reader: ByteReader): void {
    readInterest(
      reader,
      (isSnapshot) => {
        if (isSnapshot && peer !== undefined) this.#interest.beginSnapshot(peer);
      },
      (kind, name, subscribers) => {
        if (peer !== undefined) this.#interest.change(peer, kind, name, subscribers);
      },
    );
    this.onInterest?.();
    // The notices precede the acknowledgement, so that they do not disconnect a subscriber that is only now being added.
    if (peer !== undefined) this.#sendNotices(peer);
    const writer = this.#context.links.writer(link);
    if (writer === undefined) return;
    // An acknowledgement covers all earlier changes, so it must not follow a gap.
    const hasGap = peer !== undefined && this.#interest.unknown.has(peer);
    if (hasGap && link.version >= PROTOCOL_VERSION_SUBSCRIBER_COUNTS) writeResend(writer, id);
    else writeKnown(writer, id);
  }

  framesLost(link: Link): void {
    const peer = this.#interest.of(link);
    if (peer !== undefined) this.#interest.markUnknown(peer);
    // A message is delivered at most once, so it is not sent again.
    this.#giveUp(link, peer?.missed);
  }

  livenessChanged(link: Link): void {
    this.#viewChanges++;
    const peer = this.#interest.of(link);
    if (link.live && peer !== undefined) {
      // The peer may have restarted, or missed a change.
      peer.confirmed = -1;
      this.#announceAll(peer);
    } else {
      this.#giveUp(link);
      this.#completeWaits();
    }
  }

  topologyChanged(_before: Topology, _now: Topology): void {
    this.#viewChanges++;
    this.#interest.setLinks(this.#context.links.all());
    this.#completeWaits();
  }

  tick(now: number): void {
    const { links, limits } = this.#context;
    for (const peer of this.#interest.peers) {
      if (peer.confirmed < this.#change && now - peer.announcedAt >= retryMs) this.#announceAll(peer);
    }
    this.#completeWaits();
    for (const [id, request] of this.#requests) {
      const waitedMs = now - request.sentAt;
      // The map is ordered by age.
      if (waitedMs < Math.min(SLOW_WAIT_MS.brief, limits.requestTimeoutMs)) break;
      const left = [...request.waiting.keys()];
      if (
        !hasWaitedForSlow(
          links,
          left.map(({ member }) => member.id),
          waitedMs,
          'brief',
        )
      ) {
        if (waitedMs < limits.requestTimeoutMs) continue;
        for (const link of left) this.#doubt(id, request, link);
      }
      for (const link of left) this.#answered(id, request, link, undefined);
    }
    for (const peer of this.#interest.peers) {
      peer.missed.tick(now, peer.link.live, limits.requestTimeoutMs);
      this.#sendNotices(peer);
    }
  }

  endIteration(): void {
    this.#notifyChangedKeys();
    this.#announceChanges();
    this.#queue.endIteration();
    if (this.#own.held.isFull) this.#completeWaits();
  }
}

function overloaded(): CodedError {
  return new CodedError('overloaded', 'none', 'too many published messages are in flight on this node');
}

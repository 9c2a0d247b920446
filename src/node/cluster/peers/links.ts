/**
 * The links to all peers. This file keeps one for each member, answers questions about them, and passes the node's inputs to its parts:
 *
 * - `outgoing-frames.ts` collects the messages of an iteration into frames.
 * - `probes.ts` sends pings, and `clock-majority.ts` and `slow-members.ts` judge the replies.
 * - `link-liveness.ts` decides which members are live. A connection may be a detour through another node (`detours.ts`).
 */

import { assert } from '../../../base/assert.ts';
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { TimestampOffset } from '../../../causality/timestamp-offset.ts';
import type { ReportedState } from '../../../membership/entry.ts';
import { Membership, type MembershipActions, type PeerView } from '../../../membership/membership.ts';
import { membershipTimes } from '../../../membership/times.ts';
import type { Log } from '../../../ports/log.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId, Transport } from '../../../ports/transport.ts';
import type { Liveness } from '../../../quorum/plan.ts';
import type { FlushMarks } from '../../../replica/flush-marks.ts';
import { machineCountOf, machineOf } from '../../../ring/machines.ts';
import { PROTOCOL_VERSION } from '../../../wire/frame.ts';
import type { OwnDelays } from '../../../wire/gossip-messages.ts';
import type { Member, NodeLimits } from '../../api/options.ts';
import { ClockMajority } from './clock-majority.ts';
import type { Detours } from './detours.ts';
import { Link, NO_NUMBER } from './link.ts';
import { LinkLiveness } from './link-liveness.ts';
import { OutgoingFrames } from './outgoing-frames.ts';
import { Probes } from './probes.ts';
import { SlowMembers } from './slow-members.ts';

export type { Link } from './link.ts';

/** A longer measured round trip between sites is taken for congestion, and extends no timeout further. */
export const INTER_SITE_ROUND_TRIP_MS_MAX = 400;

export interface LinkEvents {
  /** Called when `link.live` changes. */
  livenessChanged(link: Link): void;
  /** Called when `isSlow` changes for any member. */
  slownessChanged(): void;
}

export type LinkTransport = Transport & Pick<Detours, 'viaOf' | 'isSearching' | 'suspect' | 'acknowledge'>;

export interface LinksOptions {
  readonly self: Member;
  readonly members: readonly Member[];
  readonly transport: LinkTransport;
  readonly ownDelays: () => OwnDelays;
  readonly random: Random;
  readonly limits: NodeLimits;
  readonly log: Log;
  /** Sent to peers if it is nonzero. */
  readonly offset: TimestampOffset;
  /** Monotonic time at startup. */
  readonly now: number;
}

export class Links implements Liveness {
  readonly frames: OutgoingFrames;
  readonly clocks: ClockMajority;
  readonly slow: SlowMembers;
  #self: Member;
  #links: Map<NodeId, Link> = new Map();
  /** Indexed by position in the membership list. This node's entry is empty. */
  #byNumber: (Link | undefined)[] = [];
  readonly #membership: Membership;
  readonly #transport: LinkTransport;
  readonly #limits: NodeLimits;
  readonly #events: LinkEvents;
  readonly #probes: Probes;
  readonly #liveness: LinkLiveness;
  /** One member of each other machine, because a machine has one clock. */
  #clockPeers: readonly Link[] = [];
  /** The highest frame number sent to any removed member in this run. */
  #frameSequenceDropped = 0;
  #tickedAt = 0;
  /** The monotonic time of the latest input that can make membership act. */
  #now: number;

  constructor(options: LinksOptions, events: LinkEvents, wake: () => void) {
    const { self, members, transport, limits, random, log, offset, now } = options;
    this.#self = self;
    this.#transport = transport;
    this.#limits = limits;
    this.#events = events;
    this.#now = now;
    const times = membershipTimes(limits.heartbeatIntervalMs, limits.silenceMaxMs);
    const ids = members.map((member) => member.id);
    const membership = new Membership(
      { self: self.id, members: ids, times, random },
      this.#actions(log),
      now,
    );
    const frames = new OutgoingFrames(transport, () => this.#now, wake);
    const slow = new SlowMembers(
      { self: self.id, links: () => this.#links, own: options.ownDelays },
      limits,
      log,
    );
    this.#membership = membership;
    this.frames = frames;
    this.slow = slow;
    this.clocks = new ClockMajority(limits, log);
    this.#probes = new Probes({ frames, membership, slow, transport, limits, offset });
    const changed = (link: Link): void => events.livenessChanged(link);
    this.#liveness = new LinkLiveness({ membership, transport, limits, log, changed });
    this.#rebuildLinks(members);
  }

  #actions(log: Log): MembershipActions {
    return {
      ping: (peer) => this.#ping(peer),
      pingRequest: (via, target) => {
        const link = this.#byNumber[via];
        if (link !== undefined) this.#probes.requestPing(link, this.#byNumber[target]!);
      },
      confirm: (requester, target) => {
        const link = this.#byNumber[requester];
        if (link !== undefined) this.#probes.confirm(link, this.#byNumber[target]!);
      },
      changed: (peer) => {
        const link = this.#byNumber[peer]!;
        this.#liveness.verdictChanged(link, this.view(link, this.#now), this.#now);
      },
      // Expected after a long pause, a network partition or a lost disk. It matters only if it recurs constantly.
      refuted: () => log.write('info', 'gossip-refuted', { incarnation: this.incarnation }),
    };
  }

  #ping(peer: number): void {
    const link = this.#byNumber[peer];
    if (link !== undefined) this.#probes.ping(link, this.#now);
  }

  /**
   * Sets the members. Remaining members keep their links and pending messages, and a changed address takes
   * effect when the transport has dialled it. Removed members are sent their pending frames and then cease to
   * be live. If this node itself is removed, it keeps running, and its peers soon disconnect.
   */
  setMembers(members: readonly Member[], now: number): void {
    this.#now = now;
    const before = this.#links;
    const self = members.find(({ id }) => id === this.#self.id);
    this.#self = self ?? this.#self;
    const ids = members.map(({ id }) => id);
    // Ping removed members with the new epoch, since they keep serving until they know that this node has
    // adopted it.
    for (const [id, { up, number }] of before) if (up && !ids.includes(id)) this.#ping(number);
    this.#membership.setMembers(self === undefined ? [...ids, this.#self.id] : ids, now);
    this.#rebuildLinks(members);
    for (const link of this.#links.values()) if (!before.has(link.member.id)) link.isNewMember = true;
    for (const [id, link] of before) if (!this.#links.has(id)) this.#drop(link);
  }

  /** Creates or reuses a link for each peer, and renumbers the links to match the membership list. */
  #rebuildLinks(members: readonly Member[]): void {
    const before = this.#links;
    const { index } = this.#membership.list;
    this.#links = new Map();
    this.#byNumber = [];
    for (const member of members) {
      if (member.id === this.#self.id) continue;
      const number = index.numberOf(member.id);
      assert(number !== undefined, 'every member has a number');
      const link = before.get(member.id) ?? new Link(member, number, this.#frameSequenceDropped);
      link.member = member;
      link.number = number;
      this.#links.set(member.id, link);
      this.#byNumber[number] = link;
    }
    this.clocks.setPeerCount(this.#links.size);
    const { site } = this.#self;
    this.clocks.votingSite =
      machineCountOf(members.filter((member) => member.site === site)) >= 3 ? site : undefined;
    const machines = Map.groupBy(this.#links.values(), ({ member }) => machineOf(member.id));
    machines.delete(machineOf(this.#self.id));
    this.#clockPeers = [...machines.values()].map(([first]) => first!);
  }

  #drop(link: Link): void {
    if (link.writer.length > 0) this.frames.send(link);
    // The member may rejoin without a restart, and still remember the number of this node's last frame. Its new link
    // must continue above that number, or the member would drop the frames as duplicates.
    this.#frameSequenceDropped = Math.max(this.#frameSequenceDropped, link.frameSequence);
    link.number = NO_NUMBER;
    this.#closed(link, 'it is no longer a member');
  }

  /** Starts pings and gossip, once this node has its incarnation number. */
  begin(incarnation: number, now: number): void {
    this.#membership.begin(incarnation, now);
    this.#now = now;
    for (const link of this.#links.values()) if (link.up) this.#membership.connected(link.number, now);
  }

  /** Sets the state that this node gossips about itself. */
  setReportedState(state: ReportedState): void {
    this.#membership.setReportedState(state);
  }

  /** Announces this node's shutdown to all connected peers, so that they do not suspect a failure. */
  leave(): void {
    this.#membership.leave();
    this.announce();
    for (const link of this.#links.values()) if (link.up) link.shutdownSequence = link.pingSequence;
  }

  /**
   * True once all connected peers have acknowledged the shutdown. They send no more requests, and their
   * earlier ones have arrived.
   */
  get isShutdownAcknowledged(): boolean {
    for (const { up, shutdownSequence } of this.#links.values())
      if (up && shutdownSequence !== undefined) return false;
    return true;
  }

  /**
   * Pings all connected peers now, so that this node's gossiped state spreads without waiting for the ping
   * cycle.
   */
  announce(): void {
    for (const link of this.#links.values()) if (link.up) this.#ping(link.number);
  }

  /** Returns membership's view of a peer. */
  view(link: Link, now: number): PeerView {
    const view = this.#membership.view(link.number, now);
    assert(view !== undefined, 'a link leads to another member');
    return view;
  }

  /** This node's current incarnation number. */
  get incarnation(): number {
    return this.#membership.list.own.incarnation;
  }

  /** See `Transport.bootId`. */
  get bootId(): number {
    return this.#transport.bootId;
  }

  get(id: NodeId): Link | undefined {
    return this.#links.get(id);
  }

  all(): IterableIterator<Link> {
    return this.#links.values();
  }

  /** The least round trip to the farthest peer, in milliseconds. */
  get farthestRoundTripMs(): number {
    return Math.max(0, ...[...this.all()].map(({ clock }) => clock.roundTripMinMs ?? 0));
  }

  /** Returns the least round trip to a peer in milliseconds, or 0 if it is unknown. */
  roundTripMsOf(id: NodeId): number {
    return Math.min(this.#links.get(id)?.clock.roundTripMinMs ?? 0, INTER_SITE_ROUND_TRIP_MS_MAX);
  }

  isLive(id: NodeId): boolean {
    return id === this.#self.id || this.#links.get(id)?.live === true;
  }

  /** See `SlowMembers.has`. */
  isSlow(id: NodeId): boolean {
    return this.slow.has(id);
  }

  /** Keeps the delay of a member current for a while, as if its link were busy. */
  watch(id: NodeId, now: number): void {
    const link = this.#links.get(id);
    if (link !== undefined) link.delay.watchedUntil = now + this.#limits.silenceMaxMs;
  }

  /** Returns true if a member is live, or may be in a moment, because a detour to it is being sought. */
  mayBeReachable(id: NodeId): boolean {
    return this.isLive(id) || (this.#transport.isSearching(id) && this.#links.get(id)?.status !== 'left');
  }

  /** Returns true if the failure detector has marked a member down, or the member has announced its shutdown. */
  isDown(id: NodeId): boolean {
    const status = this.#links.get(id)?.status;
    return status === 'down' || status === 'left';
  }

  /** See `Detours.viaOf`. */
  viaOf(id: NodeId): NodeId | undefined {
    return this.#transport.viaOf(id);
  }

  /** The longest round trip to a live member of another site, in milliseconds; 0 if there is none. */
  get interSiteRoundTripMs(): number {
    let longest = 0;
    for (const { live, member, clock } of this.#links.values())
      if (live && member.site !== this.#self.site) longest = Math.max(longest, clock.roundTripMinMs ?? 0);
    return Math.min(longest, INTER_SITE_ROUND_TRIP_MS_MAX);
  }

  /** Returns false for a peer in another site. */
  isNear({ member }: Link): boolean {
    return member.site === this.#self.site;
  }

  get hasLivePeer(): boolean {
    return [...this.#links.values()].some(({ live }) => live);
  }

  /** The length in bytes of the longest queue to a live peer. */
  get queuedBytesMax(): number {
    let bytes = 0;
    for (const link of this.#links.values()) if (link.live) bytes = Math.max(bytes, this.queuedBytesTo(link));
    return bytes;
  }

  queuedBytesTo({ member, writer }: Link): number {
    return writer.length + (this.#transport.queuedBytes?.(member.id) ?? 0);
  }

  zoneOf(id: NodeId): string {
    return id === this.#self.id ? this.#self.zone : (this.#links.get(id)?.member.zone ?? '');
  }

  /**
   * Returns the writer for the next message to a member, or undefined if its connection is down. The message
   * is sent at the end of the iteration and may still be lost.
   * @param staysWithPrevious put the message in the frame of the previous one, so that the peer receives both in
   *   one iteration, or neither
   */
  writerTo(id: NodeId, staysWithPrevious = false): ByteWriter | undefined {
    const link = this.#links.get(id);
    return link === undefined ? undefined : this.writer(link, staysWithPrevious);
  }

  writer(link: Link, staysWithPrevious = false): ByteWriter | undefined {
    link.awaitsReply = true;
    link.recentMessages++;
    return this.frames.writer(link, false, staysWithPrevious);
  }

  /** Like `writer`, for a message without a reply. Silence after it causes no ping. */
  oneWayWriter(link: Link): ByteWriter | undefined {
    link.recentMessages++;
    return this.frames.writer(link);
  }

  /** Like `writer`, for a message that is not urgent. It is sent with the next urgent message, or within two ticks. */
  deferredWriter(link: Link): ByteWriter | undefined {
    return this.frames.writer(link, true);
  }

  // Connections.

  /** @param version the connection's protocol version. */
  peerUp(id: NodeId, now: number, version: number = PROTOCOL_VERSION): void {
    const link = this.#links.get(id);
    if (link === undefined || link.up) return;
    link.version = version;
    this.#liveness.opened(link, now);
    link.delay.distanceMs = this.#distanceMsOf(link);
    // Before anything else, so that the peer checks and issues timestamps as we do.
    this.#probes.sendOffset(link);
    this.#membership.answered(link.number, now);
    this.#now = now;
    this.#membership.connected(link.number, now);
  }

  peerDown(id: NodeId, reason: string, now: number): void {
    const link = this.#links.get(id);
    if (link === undefined || !link.up) return;
    this.#closed(link, reason);
    this.#membership.disconnected(link.number, now);
  }

  /** Restarts the timeout for a stalled connection, so that a new path is not reset for the silence of the previous one. */
  pathChanged(id: NodeId, now: number): void {
    const link = this.#links.get(id);
    if (link !== undefined) link.resetAt = now;
  }

  #closed(link: Link, reason: string): void {
    this.frames.discard(link);
    if (link.withheld !== undefined) link.withheld = [];
    link.generation++;
    link.clock.connectionLost();
    link.delay.clear();
    this.#liveness.closed(link, reason);
  }

  /** Handles a peer's restart. Replies to earlier pings prove nothing about its new run. */
  peerRestarted(link: Link): void {
    link.pingSequence = -1;
    this.slow.peerRestarted(link.member.id);
  }

  /** Records that a frame arrived from the peer. */
  frameReceived(link: Link, now: number): void {
    this.#liveness.heard(link, now);
  }

  // Indirect probes and heartbeats.

  /** Sends the timestamp offset to all members after it rose. */
  announceOffset(): void {
    for (const link of this.#links.values()) this.#probes.sendOffset(link);
  }

  /** `target` is undefined for an unknown member or this node. */
  probeRequested(link: Link, target: Link | undefined, now: number): void {
    this.#now = now;
    if (target !== undefined) this.#membership.pingRequested(link.number, target.number, now);
  }

  probeAnswered(link: Link, target: Link | undefined, now: number): void {
    this.#now = now;
    if (target !== undefined) this.#membership.confirmed(link.number, target.number, now);
  }

  /** Answers a PING. @throws CodedError `protocol` if the gossip is malformed. */
  pinged(link: Link, sequence: number, gossip: ByteReader, now: number, wall: number): void {
    this.#now = now;
    // The previous message may have installed an epoch that removed this peer.
    if (link.number === NO_NUMBER) return;
    this.#membership.readGossip(gossip, link.number, now);
    this.#probes.answerPing(link, sequence, wall);
  }

  /**
   * Handles a heartbeat reply with the peer's wall clock. The local clock reads `wall`.
   * @throws CodedError `protocol` if the gossip is malformed.
   */
  pong(link: Link, sequence: number, peerWall: number, gossip: ByteReader, now: number, wall: number): void {
    if (sequence === link.shutdownSequence) link.shutdownSequence = undefined;
    this.#now = now;
    if (link.number === NO_NUMBER) return;
    this.#membership.readGossip(gossip, link.number, now);
    this.#membership.answered(link.number, now);
    if (sequence === link.pingSequence) this.#transport.acknowledge(link.member.id, link.pingFrameSequence);
    link.clock.pongReceived(sequence, peerWall, now);
    link.delay.distanceMs = this.#distanceMsOf(link);
    link.delay.pongReceived(sequence, now);
    link.isNewMember = false;
    this.clocks.decide(this.#clockPeers, now, wall);
  }

  /** Returns the round trip that is normal for a peer's site, with room for jitter; 0 for this node's own site. */
  #distanceMsOf(link: Link): number {
    if (this.isNear(link)) return 0;
    let shortestMs = INTER_SITE_ROUND_TRIP_MS_MAX;
    for (const { member, clock } of this.#links.values())
      if (member.site === link.member.site)
        shortestMs = Math.min(shortestMs, clock.roundTripMinMs ?? shortestMs);
    return 1.5 * shortestMs;
  }

  /**
   * Returns `clocks.isSelfSkewed`, recomputed if it is outdated, so that a local clock step is detected before a
   * timestamp is issued.
   */
  isClockSkewed(now: number, wall: number): boolean {
    const majority = this.clocks;
    if (majority.isOutdated(now, wall)) majority.decide(this.#clockPeers, now, wall);
    return majority.isSelfSkewed;
  }

  /** See `ClockMajority.isConfirmed`. */
  isClockConfirmed(now: number, wall: number): boolean {
    return this.clocks.isConfirmed(this.#clockPeers, now, wall);
  }

  /** Returns a member's clock minus ours in milliseconds, or null if the sample is too old. */
  clockOffsetOf(id: NodeId, now: number, wall: number): number | null {
    if (id === this.#self.id) return 0;
    const link = this.#links.get(id);
    return link === undefined ? null : this.clocks.offsetOf(link, now, wall);
  }

  /** Runs heartbeats and failure detection. Pings carry `wall` for the peers' clock checks. */
  tick(now: number, wall: number, flushes: FlushMarks): void {
    const pauseMs = now - this.#tickedAt;
    const localPauseMs = this.#tickedAt > 0 && pauseMs > this.#limits.silenceMaxMs / 2 ? pauseMs : 0;
    this.#tickedAt = now;
    this.#now = now;
    this.#probes.wall = wall;
    this.#probes.flushes = flushes;
    this.isClockSkewed(now, wall);
    for (const link of this.#links.values()) {
      if (!link.up) continue;
      this.frames.tick(link, now);
      this.#liveness.tick(link, now, localPauseMs);
    }
    this.#membership.tick(now);
    this.#probes.tick(this.#links.values(), now, pauseMs);
    if (this.slow.tick(now)) this.#events.slownessChanged();
  }
}

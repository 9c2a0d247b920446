/**
 * The links to all peers: liveness, heartbeats and outgoing frames.
 *
 * A member is *live* if the outgoing connection to it is open, it has been heard since then, and membership
 * (`src/membership`) has no reason to avoid it. Each side opens its own connection, so a peer that has not
 * been heard might receive a request and be unable to reply.
 *
 * A connection may be a detour through another node (`detours.ts`), and a live member may be slow (`slow-members.ts`).
 *
 * The messages of an event-loop iteration are collected into one frame per peer, which is sealed and passed to
 * the transport when the iteration ends. A frame that holds only deferred messages waits for a later
 * iteration. Liveness only routes requests; it never changes replica sets.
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
import { FlushMarks } from '../../../replica/flush-marks.ts';
import { machineCountOf, machineOf } from '../../../ring/machines.ts';
import { writeTimestampOffset } from '../../../wire/clock-messages.ts';
import { isFrameEmpty, openFrame, PROTOCOL_VERSION, sealFrameInPlace } from '../../../wire/frame.ts';
import type { OwnDelays } from '../../../wire/gossip-messages.ts';
import { writeDelays, writeGossipHeard, writeGossipProbe } from '../../../wire/gossip-messages.ts';
import { writeFlushedUpTo, writePingHeader, writePongHeader } from '../../../wire/messages.ts';
import type { Member, NodeLimits } from '../../api/options.ts';
import { ClockMajority } from './clock-majority.ts';
import type { Detours } from './detours.ts';
import { Link, NO_NUMBER } from './link.ts';
import { SlowMembers } from './slow-members.ts';

export type { Link } from './link.ts';

/** A frame larger than this is sent before the iteration ends. */
const frameBytesFull = 1024 * 1024;
/** The same limit within a transaction. It leaves room for the largest row below the maximum frame size. */
const atomicFrameBytesFull = 48 * 1024 * 1024;
/** The largest buffer that a link keeps after the transport has queued it. */
const lentBytesMax = 20 * 1024 * 1024;

/** If a peer was heard within this time, in ms, this node is likely to send it an urgent message before the next tick. */
const activeMs = 3;

/** The messages per heartbeat interval from which a link gets a ping in each interval. On a quieter link, pings would be much of the traffic. */
const busyLinkMessagesMin = 16;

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

export class Links implements Liveness, MembershipActions {
  readonly slow: SlowMembers;
  #self: Member;
  #links: Map<NodeId, Link> = new Map();
  /** Indexed by position in the membership list. This node's entry is empty. */
  #byNumber: (Link | undefined)[] = [];
  readonly #membership: Membership;
  readonly #transport: LinkTransport;
  readonly #limits: NodeLimits;
  readonly #log: Log;
  readonly #events: LinkEvents;
  readonly #wake: () => void;
  readonly #majority: ClockMajority;
  /** One member of each other machine, because a machine has one clock. */
  #clockPeers: readonly Link[] = [];
  readonly #offset: TimestampOffset;
  #dirty: Link[] = [];
  #pingSequence = 0;
  /** The highest frame number sent to any removed member in this run. */
  #frameSequenceDropped = 0;
  #tickedAt = 0;
  /** When `Link.recentMessages` is next reset. */
  #intervalEndsAt = 0;
  /** Values as of the last tick, for use in a PING. */
  #now: number;
  #wall = 0;
  #flushes: FlushMarks = new FlushMarks();
  framesSent = 0;
  messagesSent = 0;
  /** When a send queue was last full, in monotonic milliseconds. */
  overflowedAt: number = Number.NEGATIVE_INFINITY;
  /** This node's topology epoch, sent in every frame. It is set shortly before the epoch is installed. */
  epoch = 0;

  constructor(options: LinksOptions, events: LinkEvents, wake: () => void) {
    const { self, members, limits, random, now } = options;
    this.#self = self;
    this.#transport = options.transport;
    this.#limits = limits;
    this.#log = options.log;
    this.#offset = options.offset;
    this.#events = events;
    this.#wake = wake;
    this.#now = now;
    const times = membershipTimes(limits.heartbeatIntervalMs, limits.silenceMaxMs);
    const ids = members.map((member) => member.id);
    this.#membership = new Membership({ self: self.id, members: ids, times, random }, this, now);
    this.#majority = new ClockMajority(limits, options.log);
    this.slow = new SlowMembers(
      { self: self.id, links: () => this.#links, own: options.ownDelays },
      limits,
      options.log,
    );
    this.#rebuildLinks(members);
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
    for (const [id, { up, number }] of before) if (up && !ids.includes(id)) this.ping(number);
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
    this.#majority.setPeerCount(this.#links.size);
    const { site } = this.#self;
    this.#majority.votingSite =
      machineCountOf(members.filter((member) => member.site === site)) >= 3 ? site : undefined;
    const machines = Map.groupBy(this.#links.values(), ({ member }) => machineOf(member.id));
    machines.delete(machineOf(this.#self.id));
    this.#clockPeers = [...machines.values()].map(([first]) => first!);
  }

  #drop(link: Link): void {
    if (link.writer.length > 0) this.#send(link);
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
    for (const link of this.#links.values()) if (link.up) this.ping(link.number);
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
    return this.#writer(link, false, staysWithPrevious);
  }

  /** Like `writer`, for a message without a reply. Silence after it causes no ping. */
  oneWayWriter(link: Link): ByteWriter | undefined {
    link.recentMessages++;
    return this.#writer(link);
  }

  /** Like `writer`, for a message that is not urgent. It is sent with the next urgent message, or within two ticks. */
  deferredWriter(link: Link): ByteWriter | undefined {
    return this.#writer(link, true);
  }

  /** Like `writer`, for messages that need no reply or have their own timeout. */
  #writer(link: Link, isDeferred = false, staysWithPrevious = false): ByteWriter | undefined {
    if (!link.up) return undefined;
    const writer = link.writer;
    const isNew = writer.length === 0;
    if (isNew) link.isDeferred = isDeferred;
    if (!isDeferred && (isNew || link.isDeferred)) this.#scheduleSend(link);
    if (isNew) {
      if (link.lentBuffer !== undefined && this.#transport.isDrained?.(link.member.id)) {
        writer.bytes = link.lentBuffer;
        link.lentBuffer = undefined;
      }
      openFrame(writer, link.version);
    } else if (writer.length > (staysWithPrevious ? atomicFrameBytesFull : frameBytesFull)) {
      this.#send(link);
      // A full send queue resets the connection, possibly synchronously.
      if (!link.up) return undefined;
      // `#send` may have called handlers synchronously, and one of them may have written a message to this peer. The
      // next frame is then open already, and must not be opened a second time.
      if (writer.length === 0) openFrame(writer, link.version);
    }
    this.messagesSent++;
    return writer;
  }

  /** Schedules a peer's frame for the end of this iteration. */
  #scheduleSend(link: Link): void {
    link.isDeferred = link.hasSkippedTick = false;
    this.#dirty.push(link);
    this.#wake();
  }

  /** Sends the frames of this iteration. */
  flush(): void {
    if (this.#dirty.length === 0) return;
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const link of dirty) if (link.writer.length > 0) this.#send(link);
  }

  #send(link: Link): void {
    if (!link.up || isFrameEmpty(link.writer)) {
      link.writer.length = 0;
      return;
    }
    this.framesSent++;
    const { id } = link.member;
    const frame = sealFrameInPlace(link.writer, this.bootId, ++link.frameSequence, this.epoch);
    const sent = this.#transport.send(id, frame);
    // Frames are a busy node's largest source of garbage, so the buffer is reused when the transport no
    // longer needs it.
    if (this.#transport.isDrained?.(id)) link.writer.clear();
    else {
      // Fresh memory costs several times a copy, and its allocation triggers major collections.
      const { bytes } = link.writer;
      if (bytes.length > frameBytesFull && bytes.length <= lentBytesMax) link.lentBuffer = bytes;
      link.writer.take();
    }
    // The queue is full or the connection is closed. The frame is lost, so reconnect.
    if (sent) return;
    this.overflowedAt = this.#now;
    this.#transport.reset(id, 'send queue full');
  }

  /** @param version the connection's protocol version. */
  peerUp(id: NodeId, now: number, version: number = PROTOCOL_VERSION): void {
    const link = this.#links.get(id);
    if (link === undefined || link.up) return;
    link.up = true;
    link.version = version;
    link.heardAt = now;
    link.resetAt = now;
    link.delay.distanceMs = this.#distanceMsOf(link);
    // Before anything else, so that the peer checks and issues timestamps as we do.
    this.#sendOffset(link);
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

  /**
   * Restarts the timeout of `#reconnectIfStalled`, so that a new path is not reset for the silence of the previous one.
   */
  pathChanged(id: NodeId, now: number): void {
    const link = this.#links.get(id);
    if (link !== undefined) link.resetAt = now;
  }

  #closed(link: Link, reason: string): void {
    link.up = false;
    link.answers = false;
    link.writer.length = 0;
    link.isDeferred = false;
    if (link.withheld !== undefined) link.withheld = [];
    link.generation++;
    // Replies are dropped from now on. The gap in frame numbers tells the peer.
    link.frameSequence++;
    link.clock.connectionLost();
    link.delay.clear();
    this.#setLive(link, false, reason);
  }

  /** Handles a peer's restart. Replies to earlier pings prove nothing about its new run. */
  peerRestarted(link: Link): void {
    link.pingSequence = -1;
    this.slow.peerRestarted(link.member.id);
  }

  /** Records that a frame arrived from the peer. */
  frameReceived(link: Link, now: number): void {
    link.heardAt = now;
    link.awaitsReply = false;
    this.#membership.heard(link.number, now);
    if (!link.up || link.answers) return;
    link.answers = true;
    this.#setLive(link, !this.#membership.isAvoided(link.number), 'connected');
  }

  // Actions requested by membership.

  ping(peer: number): void {
    const link = this.#byNumber[peer];
    if (link === undefined) return;
    this.#sendOffset(link);
    const writer = this.#writer(link);
    if (writer === undefined) return;
    this.#pingSequence = (this.#pingSequence + 1) >>> 0;
    link.pingSequence = this.#pingSequence;
    link.pingFrameSequence = link.frameSequence + 1;
    link.clock.pingSent(this.#pingSequence, this.#now);
    link.delay.pingSent(this.#pingSequence, this.#now, 0.75 * this.#limits.heartbeatIntervalMs);
    const { least } = this.#flushes;
    const at = writePingHeader(writer, this.#pingSequence, this.#wall, least);
    this.#writeGossip(writer, link);
    writer.blobEnd(at);
    this.writeFlushes(writer);
  }

  /** Sends the timestamp offset to all members after it rose. */
  announceOffset(): void {
    for (const link of this.#links.values()) this.#sendOffset(link);
  }

  #sendOffset(link: Link): void {
    if (this.#offset.ms === 0) return;
    const writer = this.#writer(link);
    if (writer !== undefined) writeTimestampOffset(writer, this.#offset);
  }

  /** Writes the per-database flush marks that are later than the mark for all databases. */
  writeFlushes(writer: ByteWriter): void {
    for (const { database, timestamp } of this.#flushes.above)
      writeFlushedUpTo(writer, 0, timestamp, database);
  }

  #writeGossip(writer: ByteWriter, link: Link): void {
    this.#membership.writeGossip(writer, link.number);
  }

  pingRequest(via: number, target: number): void {
    const link = this.#byNumber[via];
    const writer = link === undefined ? undefined : this.#writer(link);
    if (writer !== undefined) writeGossipProbe(writer, this.#byNumber[target]!.member.id);
  }

  confirm(requester: number, target: number): void {
    const link = this.#byNumber[requester];
    const writer = link === undefined ? undefined : this.#writer(link);
    if (writer !== undefined) writeGossipHeard(writer, this.#byNumber[target]!.member.id);
  }

  changed(peer: number): void {
    const link = this.#byNumber[peer]!;
    const { status, avoided, phi, incarnation } = this.view(link, this.#now);
    if (status !== link.status) {
      const fields = { peer: link.member.id, phi: Math.round(phi * 10) / 10, incarnation };
      this.#log.write(status === 'down' ? 'warn' : 'info', `member-${status}`, fields);
      link.status = status;
    }
    const silence = Math.round(this.#now - link.heardAt);
    const reason = status === 'left' ? 'it announced its shutdown' : `no answer, silent for ${silence} ms`;
    this.#setLive(link, link.answers && !avoided, avoided ? reason : 'responding again');
  }

  refuted(): void {
    // Expected after a long pause, a network partition or a lost disk. It matters only if it recurs
    // constantly.
    this.#log.write('info', 'gossip-refuted', { incarnation: this.incarnation });
  }

  // Indirect probes and heartbeats.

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
    const writer = this.#writer(link);
    if (writer === undefined) return;
    writeDelays(writer, this.slow.own);
    const at = writePongHeader(writer, sequence, wall);
    this.#writeGossip(writer, link);
    writer.blobEnd(at);
  }

  #setLive(link: Link, live: boolean, reason: string): void {
    if (link.live === live) return;
    link.live = live;
    this.#log.write(live ? 'info' : 'warn', live ? 'peer-live' : 'peer-lost', {
      peer: link.member.id,
      reason,
    });
    this.#events.livenessChanged(link);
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
    this.#majority.decide(this.#clockPeers, now, wall);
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

  /** See `ClockMajority.isSelfSkewed`. */
  get clockSkewed(): boolean {
    return this.#majority.isSelfSkewed;
  }

  /** See `ClockMajority.isOutvoted`. */
  get isClockOutvoted(): boolean {
    return this.#majority.isOutvoted;
  }

  /**
   * Returns `clockSkewed`, recomputed if it is outdated, so that a local clock step is detected before a
   * timestamp is issued.
   */
  isClockSkewed(now: number, wall: number): boolean {
    const majority = this.#majority;
    if (majority.isOutdated(now, wall)) majority.decide(this.#clockPeers, now, wall);
    return majority.isSelfSkewed;
  }

  /** See `ClockMajority.isConfirmed`. */
  isClockConfirmed(now: number, wall: number): boolean {
    return this.#majority.isConfirmed(this.#clockPeers, now, wall);
  }

  /** Returns a member's clock minus ours in milliseconds, or null if the sample is too old. */
  clockOffsetOf(id: NodeId, now: number, wall: number): number | null {
    if (id === this.#self.id) return 0;
    const link = this.#links.get(id);
    return link === undefined ? null : this.#majority.offsetOf(link, now, wall);
  }

  /** Runs heartbeats and failure detection. Pings carry `wall` for the peers' clock checks. */
  tick(now: number, wall: number, flushes: FlushMarks): void {
    // After a local pause, the peers' frames are still unread, so the pause does not count as their silence.
    const pauseMs = now - this.#tickedAt;
    const localPauseMs = this.#tickedAt > 0 && pauseMs > this.#limits.silenceMaxMs / 2 ? pauseMs : 0;
    this.#tickedAt = now;
    this.#now = now;
    this.#wall = wall;
    this.#flushes = flushes;
    this.isClockSkewed(now, wall);
    for (const link of this.#links.values()) {
      if (!link.up) continue;
      if (link.isDeferred) {
        if (link.hasSkippedTick || now - link.heardAt >= activeMs) this.#scheduleSend(link);
        else link.hasSkippedTick = true;
      }
      if (localPauseMs > 0) link.heardAt = Math.min(now, link.heardAt + localPauseMs);
      if (link.awaitsReply) {
        link.awaitsReply = false;
        this.#membership.expectReply(link.number, now);
      }
      // A peer that announced its shutdown still replies to earlier requests.
      if (!link.live && link.status !== 'left') this.#reconnectIfStalled(link, now);
    }
    this.#membership.tick(now);
    const isNewInterval = now >= this.#intervalEndsAt;
    if (isNewInterval) this.#intervalEndsAt = now + this.#limits.heartbeatIntervalMs;
    for (const link of this.#links.values()) if (link.up) this.#measure(link, now, pauseMs, isNewInterval);
    if (this.slow.tick(now)) this.#events.slownessChanged();
  }

  /**
   * Keeps the delay of a busy or doubtful link current, because gossip pings only two peers in each round. A late reply starts
   * the search for a detour.
   * @param sinceTickMs the time since the previous tick
   */
  #measure(link: Link, now: number, sinceTickMs: number, isNewInterval: boolean): void {
    const { heartbeatIntervalMs, silenceMaxMs } = this.#limits;
    const { delay } = link;
    if (sinceTickMs > heartbeatIntervalMs / 2) delay.creditPause(sinceTickMs, now);
    const isLate = now - delay.unansweredSince > this.slow.floorMs + delay.distanceMs;
    if (isLate) this.#transport.suspect(link.member.id);
    if (
      isLate ||
      delay.latest.unexplainedMs > this.slow.floorMs ||
      link.recentMessages >= busyLinkMessagesMin
    )
      delay.watchedUntil = now + silenceMaxMs;
    if (isNewInterval) link.recentMessages = 0;
    // Wait a little longer than a gossip round. If gossip pings this peer in every round, as in a small cluster, its
    // pings are the samples, and no extra one is sent.
    const isPingDue = now < delay.watchedUntil && now - delay.sampledAt >= 1.25 * heartbeatIntervalMs;
    if (isPingDue && link.live) this.ping(link.number);
  }

  /**
   * Reconnects to an unresponsive peer. After a network partition heals, an old TCP connection can stall for
   * seconds.
   */
  #reconnectIfStalled(link: Link, now: number): void {
    const { silenceMaxMs } = this.#limits;
    const silent = now - link.heardAt > silenceMaxMs;
    // If it is still heard, only our direction may be blocked, or it may be busy, so wait longer.
    const timeoutMs = silent ? silenceMaxMs : 2 * silenceMaxMs;
    if (now - link.resetAt <= timeoutMs) return;
    // Gossip pings only a few peers in each round, so in a large cluster a healthy peer can be silent for that long.
    // Silence alone would reset a working connection. If the peer has been heard on it, a ping must go unanswered too.
    if (link.answers && now - link.delay.unansweredSince < silenceMaxMs / 2) return;
    link.resetAt = now;
    this.#transport.reset(link.member.id, silent ? 'silent' : 'pings are not answered');
  }
}

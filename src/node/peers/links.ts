/**
 * Links: the other members as this node meets them, and the frames being filled for them.
 *
 * A member is *live* while our connection to it is open, it was heard since, and membership (`src/membership`) has no
 * reason to avoid it. Each side opens a connection of its own: one that was not heard yet might take a request, and have
 * no way to answer it.
 * Messages of a turn go into one frame a peer, sealed and handed to the transport at the end of the turn. Liveness is
 * about whom to ask; it never changes who owns what.
 */

import { assert } from '../../base/assert.ts';
import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { TimestampOffset } from '../../causality/timestamp-offset.ts';
import type { Liveness } from '../../coordinator/plan.ts';
import type { Facts } from '../../membership/entry.ts';
import { Membership, type MembershipActions, type PeerView } from '../../membership/membership.ts';
import { membershipTimes } from '../../membership/times.ts';
import type { Log } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId, Transport } from '../../ports/transport.ts';
import { FlushMarks } from '../../replica/flush-marks.ts';
import { TIMESTAMP_OFFSET_PROTOCOL, writeTimestampOffset } from '../../wire/clock-messages.ts';
import { isFrameEmpty, openFrame, PROTOCOL_VERSION, sealFrameInPlace } from '../../wire/frame.ts';
import { writeGossipHeard, writeGossipProbe } from '../../wire/gossip-messages.ts';
import { writeFlushedUpTo, writePingHead, writePongHead } from '../../wire/messages.ts';
import type { Member, NodeLimits } from '../api/options.ts';
import { ClockMajority } from './clock-majority.ts';
import { Link, NO_NUMBER } from './link.ts';

export type { Link } from './link.ts';

/** A frame this full is sent before the turn ends. */
const frameBytesFull = 1024 * 1024;
/** The same for what is to go together: with the largest row behind it, a frame still may be sent. */
const frameBytesTogether = 48 * 1024 * 1024;

export interface LinkEvents {
  /** A member became live, or ceased to be. */
  livenessChanged(link: Link): void;
}

/** What the links are made from. */
export interface LinksOptions {
  readonly self: Member;
  readonly members: readonly Member[];
  readonly transport: Transport;
  readonly random: Random;
  readonly limits: NodeLimits;
  readonly log: Log;
  /** Told to peers while it is not zero. */
  readonly offset: TimestampOffset;
  /** Monotonic time of the start. */
  readonly now: number;
}

export class Links implements Liveness, MembershipActions {
  #self: Member;
  #links: Map<NodeId, Link> = new Map();
  /** By number in the membership list; the own place is empty. */
  #byNumber: (Link | undefined)[] = [];
  readonly #membership: Membership;
  readonly #transport: Transport;
  readonly #limits: NodeLimits;
  readonly #log: Log;
  readonly #events: LinkEvents;
  readonly #wake: () => void;
  readonly #majority: ClockMajority;
  readonly #offset: TimestampOffset;
  #dirty: Link[] = [];
  #isTogether = false;
  #pingSequence = 0;
  /** No frame of this run to somebody who was dropped had a greater number. */
  #frameSequenceDropped = 0;
  #tickedAt = 0;
  /** As of the last tick: what goes with a PING. */
  #now: number;
  #wall = 0;
  #flushes: FlushMarks = new FlushMarks();
  framesSent = 0;
  messagesSent = 0;
  /** The topology in force at this node, told in every frame; one that it goes by is told a little earlier. */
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
    this.#arrange(members);
  }

  /**
   * The members are these from now on. Links of those who stay stay, whatever is under way; a member whose
   * address changed is met there as soon as the transport has dialled it. Of those who go, what was written for
   * them goes out, and then they are not live any more, for whoever waits for them. If this node is not among
   * them it goes on as it is, and is soon alone.
   */
  setMembers(members: readonly Member[], now: number): void {
    this.#now = now;
    const before = this.#links;
    const self = members.find(({ id }) => id === this.#self.id);
    this.#self = self ?? this.#self;
    const ids = members.map(({ id }) => id);
    // The last they hear of this node is the epoch it goes by now: they stay until they know it.
    for (const [id, { up, number }] of before) if (up && !ids.includes(id)) this.ping(number);
    this.#membership.setMembers(self === undefined ? [...ids, this.#self.id] : ids, now);
    this.#arrange(members);
    for (const link of this.#links.values()) if (!before.has(link.member.id)) link.isNewcomer = true;
    for (const [id, link] of before) if (!this.#links.has(id)) this.#drop(link);
  }

  /** A link for each of the members, those there are for those who stay, with the numbers of the list. */
  #arrange(members: readonly Member[]): void {
    const before = this.#links;
    const { book } = this.#membership.list;
    this.#links = new Map();
    this.#byNumber = [];
    for (const member of members) {
      if (member.id === this.#self.id) continue;
      const number = book.numberOf(member.id);
      assert(number !== undefined, 'every member has a number');
      const link = before.get(member.id) ?? new Link(member, number, this.#frameSequenceDropped);
      link.member = member;
      link.number = number;
      this.#links.set(member.id, link);
      this.#byNumber[number] = link;
    }
    this.#majority.summon(this.#links.size);
  }

  #drop(link: Link): void {
    if (link.writer.length > 0) this.#send(link);
    // Should it come back while it still knows this run, our frames must go on where they were.
    this.#frameSequenceDropped = Math.max(this.#frameSequenceDropped, link.frameSequence);
    link.number = NO_NUMBER;
    this.#closed(link, 'it is no longer a member');
  }

  /** This node has an incarnation of its own: pings and gossip begin. */
  begin(incarnation: number, now: number): void {
    this.#membership.begin(incarnation, now);
    this.#now = now;
    for (const link of this.#links.values()) if (link.up) this.#membership.greet(link.number, now);
  }

  /** What this node tells of itself with its gossip. */
  setFacts(facts: Facts): void {
    this.#membership.setFacts(facts);
  }

  /** Says goodbye to everybody who can be reached: this node stops, and is not to be missed. */
  leave(): void {
    this.#membership.leave();
    this.announce();
    for (const link of this.#links.values()) if (link.up) link.goodbyeSequence = link.pingSequence;
  }

  /** Whether all who are reached answered the goodbye: they send no more requests, and what they had sent has come. */
  get isGoodbyeHeard(): boolean {
    for (const { up, goodbyeSequence } of this.#links.values())
      if (up && goodbyeSequence !== undefined) return false;
    return true;
  }

  /** Pings everybody who can be reached: what this node tells of itself is not to wait for their turn. */
  announce(): void {
    for (const link of this.#links.values()) if (link.up) this.ping(link.number);
  }

  /** How membership sees a member; undefined for the node itself. */
  view(link: Link, now: number): PeerView {
    const view = this.#membership.view(link.number, now);
    assert(view !== undefined, 'a link is to somebody else');
    return view;
  }

  /** The incarnation this node speaks in now. */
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

  isLive(id: NodeId): boolean {
    return id === this.#self.id || this.#links.get(id)?.live === true;
  }

  zoneOf(id: NodeId): string {
    return id === this.#self.id ? this.#self.zone : (this.#links.get(id)?.member.zone ?? '');
  }

  /**
   * Where to write the next message for a member, or undefined when its pipe is down. The message is
   * sent at the end of the turn; it may still be lost.
   */
  writerTo(id: NodeId): ByteWriter | undefined {
    const link = this.#links.get(id);
    return link === undefined ? undefined : this.writer(link);
  }

  writer(link: Link): ByteWriter | undefined {
    link.wanted = true;
    return this.#writer(link);
  }

  /** The same for a message that nobody waits for: it goes with the next one, or with the next tick. */
  writerLate(link: Link): ByteWriter | undefined {
    return this.#writer(link, true);
  }

  /** The same for what needs no answer, or has its own watch over it. */
  #writer(link: Link, isLate = false): ByteWriter | undefined {
    if (!link.up) return undefined;
    const writer = link.writer;
    const isNew = writer.length === 0;
    if (isNew) link.isLate = isLate;
    if (!isLate && (isNew || link.isLate)) this.#hurry(link);
    if (isNew) {
      openFrame(writer, link.version);
    } else if (writer.length > (this.#isTogether ? frameBytesTogether : frameBytesFull)) {
      this.#send(link);
      // A queue that is full breaks the pipe, and we may have been told of it just now.
      if (!link.up) return undefined;
      openFrame(writer, link.version);
    }
    this.messagesSent++;
    return writer;
  }

  /** The frame for a member goes at the end of this turn. */
  #hurry(link: Link): void {
    link.isLate = false;
    this.#dirty.push(link);
    this.#wake();
  }

  /** What `write` has to say to a member goes in one frame: whoever gets any of it gets all, in one turn. */
  together(write: () => void): void {
    // None of the frames is full now, so that there is room.
    for (const link of this.#dirty) if (link.writer.length > frameBytesFull) this.#send(link);
    this.#isTogether = true;
    try {
      write();
    } finally {
      this.#isTogether = false;
    }
  }

  /** Sends the frames of this turn. */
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
    // Frames are the largest garbage of a busy node: their memory is used again where that is safe.
    if (this.#transport.isDrained?.(id)) link.writer.clear();
    else link.writer.take();
    // The queue is full or the pipe is gone: what was in the frame is lost, so start afresh.
    if (!sent) this.#transport.reset(id, 'send queue full');
  }

  /** @param version of the pipe. */
  peerUp(id: NodeId, now: number, version: number = PROTOCOL_VERSION): void {
    const link = this.#links.get(id);
    if (link === undefined || link.up) return;
    link.up = true;
    link.version = version;
    link.heardAt = now;
    link.resetAt = now;
    // Before anything else, so that the peer checks and issues timestamps as we do.
    this.#tellOffset(link);
    this.#membership.answered(link.number, now);
    this.#now = now;
    this.#membership.greet(link.number, now);
  }

  peerDown(id: NodeId, reason: string, now: number): void {
    const link = this.#links.get(id);
    if (link === undefined || !link.up) return;
    this.#closed(link, reason);
    this.#membership.lost(link.number, now);
  }

  #closed(link: Link, reason: string): void {
    link.up = false;
    link.answers = false;
    link.writer.length = 0;
    link.isLate = false;
    if (link.withheld !== undefined) link.withheld = [];
    link.generation++;
    link.clock.broken();
    this.#setLive(link, false, reason);
  }

  /** A peer was started anew: what it answers to questions from before proves nothing about this run. */
  reborn(link: Link): void {
    link.pingSequence = -1;
  }

  /** A frame of the peer arrived. */
  heard(link: Link, now: number): void {
    link.heardAt = now;
    link.wanted = false;
    this.#membership.heard(link.number, now);
    if (!link.up || link.answers) return;
    link.answers = true;
    this.#setLive(link, !this.#membership.isAvoided(link.number), 'connected');
  }

  // What membership asks for.

  ping(peer: number): void {
    const link = this.#byNumber[peer];
    if (link === undefined) return;
    this.#tellOffset(link);
    const writer = this.#writer(link);
    if (writer === undefined) return;
    this.#pingSequence = (this.#pingSequence + 1) >>> 0;
    link.pingSequence = this.#pingSequence;
    link.clock.asked(this.#pingSequence, this.#now);
    const { least } = this.#flushes;
    const at = writePingHead(writer, this.#pingSequence, this.#wall, least);
    this.#writeGossip(writer, link);
    writer.blobEnd(at);
    this.writeFlushes(writer);
  }

  /** The timestamp offset rose: tells all members. */
  announceOffset(): void {
    for (const link of this.#links.values()) this.#tellOffset(link);
  }

  #tellOffset(link: Link): void {
    if (this.#offset.ms === 0 || link.version < TIMESTAMP_OFFSET_PROTOCOL) return;
    const writer = this.#writer(link);
    if (writer !== undefined) writeTimestampOffset(writer, this.#offset);
  }

  /** Tells a peer of databases that were emptied further than all were. */
  writeFlushes(writer: ByteWriter): void {
    for (const { database, stamp } of this.#flushes.above) writeFlushedUpTo(writer, 0, stamp, database);
  }

  #writeGossip(writer: ByteWriter, link: Link): void {
    this.#membership.writeGossip(writer, link.number);
  }

  pingRequest(via: number, target: number): void {
    const link = this.#byNumber[via];
    const writer = link === undefined ? undefined : this.#writer(link);
    if (writer !== undefined) writeGossipProbe(writer, this.#byNumber[target]!.member.id);
  }

  confirm(asker: number, target: number): void {
    const link = this.#byNumber[asker];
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
    const why = status === 'left' ? 'it announced its shutdown' : `no answer, silent for ${silence} ms`;
    this.#setLive(link, link.answers && !avoided, avoided ? why : 'responding again');
  }

  refuted(): void {
    // After a long pause, a cut link or a lost disk; of interest when it happens all the time.
    this.#log.write('info', 'gossip-refuted', { incarnation: this.incarnation });
  }

  // What peers say about each other.

  /** `target` undefined: nobody we know, or ourselves. */
  probeAsked(link: Link, target: Link | undefined, now: number): void {
    this.#now = now;
    if (target !== undefined) this.#membership.pingRequested(link.number, target.number, now);
  }

  probeAnswered(link: Link, target: Link | undefined, now: number): void {
    this.#now = now;
    if (target !== undefined) this.#membership.confirmed(link.number, target.number, now);
  }

  /** Answers a PING. @throws CodedError `protocol` if the gossip makes no sense. */
  pinged(link: Link, sequence: number, gossip: ByteReader, now: number, wall: number): void {
    this.#now = now;
    // The message before this one may have told that it is no member any more.
    if (link.number === NO_NUMBER) return;
    this.#membership.readGossip(gossip, link.number, now);
    const writer = this.#writer(link);
    if (writer === undefined) return;
    const at = writePongHead(writer, sequence, wall);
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
   * A peer answered a heartbeat with its wall clock; ours shows `wall`.
   * @throws CodedError `protocol` if the gossip makes no sense.
   */
  pong(link: Link, sequence: number, theirs: number, gossip: ByteReader, now: number, wall: number): void {
    if (sequence === link.goodbyeSequence) link.goodbyeSequence = undefined;
    this.#now = now;
    if (link.number === NO_NUMBER) return;
    this.#membership.readGossip(gossip, link.number, now);
    this.#membership.answered(link.number, now);
    link.clock.answered(sequence, theirs, now);
    link.isNewcomer = false;
    this.#majority.decide(this.#links.values(), now, wall);
  }

  /** See `ClockMajority.doubted`. */
  get clockDoubted(): boolean {
    return this.#majority.doubted;
  }

  /** Returns `clockDoubted`, decided again if it is outdated: a step of our clock is noticed before a timestamp is made from it. */
  isClockDoubted(now: number, wall: number): boolean {
    const majority = this.#majority;
    if (majority.isOutdated(now, wall)) majority.decide(this.#links.values(), now, wall);
    return majority.doubted;
  }

  /** See `ClockMajority.isConfirmed`. */
  isClockConfirmed(now: number, wall: number): boolean {
    return this.#majority.isConfirmed(this.#links.values(), now, wall);
  }

  /** A member's clock less ours as it was measured, milliseconds; null if that is too long ago. */
  clockOffsetOf(id: NodeId, now: number, wall: number): number | null {
    if (id === this.#self.id) return 0;
    const link = this.#links.get(id);
    return link === undefined ? null : this.#majority.offsetOf(link, now, wall);
  }

  /** Heartbeats, and doubt about those who went silent. `wall` goes along for their clocks. */
  tick(now: number, wall: number, flushes: FlushMarks): void {
    // After a pause of our own the peers' frames still wait to be read: doubt ourselves first.
    const pauseMs = now - this.#tickedAt;
    const asleepMs = this.#tickedAt > 0 && pauseMs > this.#limits.silenceMaxMs / 2 ? pauseMs : 0;
    this.#tickedAt = now;
    this.#now = now;
    this.#wall = wall;
    this.#flushes = flushes;
    this.isClockDoubted(now, wall);
    for (const link of this.#links.values()) {
      if (!link.up) continue;
      if (link.isLate) this.#hurry(link);
      if (asleepMs > 0) link.heardAt = Math.min(now, link.heardAt + asleepMs);
      if (link.wanted) {
        link.wanted = false;
        this.#membership.wanted(link.number, now);
      }
      // Whoever said goodbye still answers what it was asked.
      if (!link.live && link.status !== 'left') this.#renew(link, now);
    }
    this.#membership.tick(now);
  }

  /** After a cut link heals TCP can stall for seconds; a fresh pipe does not. */
  #renew(link: Link, now: number): void {
    const { silenceMaxMs } = this.#limits;
    const silent = now - link.heardAt > silenceMaxMs;
    // It may be that only our direction is cut, or that it has much to do.
    const patienceMs = silent ? silenceMaxMs : 2 * silenceMaxMs;
    if (now - link.resetAt <= patienceMs) return;
    link.resetAt = now;
    this.#transport.reset(link.member.id, silent ? 'silent' : 'pings are not answered');
  }
}

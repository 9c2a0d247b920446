/**
 * The failure detector: tracks which members are alive, reachable or down. It is a state machine that takes
 * received messages and the time, and requests pings.
 *
 * Each round a node pings two peers, and gossip travels on every ping and reply. A peer that does not reply
 * is pinged again, then probed through other members. If none reaches it, it becomes suspect. The suspicion
 * is gossiped so that the peer can refute it, and if it does not in time, it is marked down. A node that was
 * itself paused or overloaded credits that time to its peers (Lifeguard: Dadgar, Phillips and Currey, 2018).
 *
 * The protocol follows SWIM (Das, Gupta and Motivala, 2002), with phi-accrual over all signs of life instead
 * of a single timeout. Verdicts concern only liveness and never change replica placement.
 */

import { assert } from '../base/assert.ts';
import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { Random } from '../ports/random.ts';
import type { GossipEntry, ReportedState } from './entry.ts';
import {
  CHANGED_COUNTER,
  CHANGED_STATUS,
  STATUS_ALIVE,
  STATUS_DOWN,
  STATUS_LEFT,
  STATUS_NAMES,
  STATUS_SUSPECT,
} from './entry.ts';
import { type GossipEvents, type GossipLimits, GossipList } from './gossip-list.ts';
import { NONE, Peer } from './peer.ts';
import { Relays } from './relays.ts';
import type { MembershipTimes } from './times.ts';
import { ENTRIES_MAX, ENTRIES_USUAL, PEERS_PER_ROUND, PHI_SUSPECT, PROBERS, phiOptions } from './times.ts';

/**
 * The outputs of the state machine. Members are identified by their index in the sorted ids (`list.index`).
 */
export interface MembershipActions {
  /** Sends a PING. It may be lost, or there may be no connection. */
  ping(peer: number): void;
  /** Asks `via` to ping `target` and to report a reply. */
  pingRequest(via: number, target: number): void;
  /** Reports to `requester` that `target` has replied. */
  confirm(requester: number, target: number): void;
  /** The verdict on `peer`, or whether requests avoid it, has changed. */
  changed(peer: number): void;
  /** This node refuted a suspicion, or an entry with a later incarnation of itself. */
  refuted(): void;
}

export interface MembershipOptions {
  readonly self: string;
  readonly members: readonly string[];
  /** `bootNumberOfStart` of the last stored incarnation. If omitted, it is passed to `begin` later. */
  readonly incarnation?: number;
  readonly times: MembershipTimes;
  readonly random: Random;
}

/** This node's view of a member. */
export interface PeerView extends ReportedState {
  readonly status: (typeof STATUS_NAMES)[number];
  readonly incarnation: number;
  readonly phi: number;
  /** Requests should avoid it. */
  readonly avoided: boolean;
  /** The member through which it was last heard, if it does not reply directly. */
  readonly seenThrough: string | undefined;
}

const gossipLimits: GossipLimits = { entriesMax: ENTRIES_MAX, entriesUsual: ENTRIES_USUAL };

export class Membership implements GossipEvents {
  #list: GossipList;
  readonly #times: MembershipTimes;
  readonly #random: Random;
  readonly #actions: MembershipActions;
  /** Indexed by member number; undefined for this node. */
  #peers: (Peer | undefined)[];
  /** The peers in round-robin order, reshuffled for each pass. */
  #order: number[];
  #orderAt = 0;
  /** Peers that are being probed or are suspect. They are also reviewed between rounds. */
  readonly #reviewed: Set<Peer> = new Set();
  readonly #relays: Relays = new Relays();
  #reportedState: ReportedState = {
    epoch: 0,
    settledEpoch: 0,
    rebuildingSince: 0,
    hintsClosedUpTo: 0,
    hasRoom: false,
  };
  #begun: boolean;
  /** True if the previous tick was late. */
  #lateBefore = false;
  #roundAt: number;
  #dueAt: number;
  /** Arrival time of the message being read. */
  #readAt = 0;

  constructor(options: MembershipOptions, actions: MembershipActions, now: number) {
    const { self, members, incarnation, times, random } = options;
    this.#begun = incarnation !== undefined;
    this.#list = new GossipList(self, members, incarnation ?? 0, gossipLimits);
    this.#times = times;
    this.#random = random;
    this.#actions = actions;
    const phi = phiOptions(times, members.length);
    this.#peers = this.list.index.ids.map((_, number) =>
      number === this.list.self ? undefined : new Peer(number, phi, now),
    );
    this.#order = this.#peers.filter((peer) => peer !== undefined).map((peer) => peer.number);
    this.#orderAt = this.#order.length;
    // Stagger the rounds of different nodes.
    this.#roundAt = now + (random.u32() % Math.max(1, Math.floor(times.intervalMs)));
    this.#dueAt = this.#roundAt;
  }

  /** The gossiped list. `setMembers` replaces it. */
  get list(): GossipList {
    return this.#list;
  }

  /**
   * Replaces and renumbers the members, which must include this node. The state of the remaining members is
   * kept, and the change itself causes no suspicion. The state of removed members is dropped.
   */
  setMembers(members: readonly string[], now: number): void {
    const before = this.#list;
    this.#list = before.withMembers(members);
    const { index, self } = this.#list;
    const numberOf = (old: number): number => index.numberOf(before.index.ids[old] ?? '') ?? NONE;
    const phi = phiOptions(this.#times, index.ids.length);
    const peers: (Peer | undefined)[] = index.ids.map(() => undefined);
    for (const peer of this.#peers) {
      if (peer === undefined) continue;
      const place = numberOf(peer.number);
      if (place === NONE) this.#reviewed.delete(peer);
      else peers[place] = peer;
      peer.renumber(place, numberOf(peer.heardThrough));
      peer.detector.adapt(phi, now);
    }
    const order = this.#order.map(numberOf);
    // Peers already pinged in this pass are not pinged again. New members are appended to the pass.
    const asked = order.slice(0, this.#orderAt).filter((place) => place !== NONE);
    const waiting = order.slice(this.#orderAt).filter((place) => place !== NONE);
    this.#peers = peers;
    for (let place = 0; place < peers.length; place++) {
      if (place === self || peers[place] !== undefined) continue;
      peers[place] = new Peer(place, phi, now);
      waiting.push(place);
    }
    this.#order = [...asked, ...waiting];
    this.#orderAt = asked.length;
    this.#relays.clear();
  }

  /** When `tick` next has work. Calling it earlier is harmless. */
  get dueAt(): number {
    return this.#dueAt;
  }

  /** Sets this node's incarnation and starts gossiping. Until then the node only listens. */
  begin(incarnation: number, now: number): void {
    const { own } = this.list;
    own.incarnation = Math.max(own.incarnation, incarnation);
    this.#begun = true;
    this.#roundAt = now;
    this.#dueAt = now;
  }

  /** Sets the state that this node reports, starting with the next message. */
  setReportedState(state: ReportedState): void {
    const { epoch, settledEpoch, rebuildingSince, hintsClosedUpTo, hasRoom } = this.#reportedState;
    const isSameEpoch = epoch === state.epoch && settledEpoch === state.settledEpoch;
    const isSame = isSameEpoch && hintsClosedUpTo === state.hintsClosedUpTo && hasRoom === state.hasRoom;
    if (isSame && rebuildingSince === state.rebuildingSince) return;
    this.#reportedState = { ...state };
    this.list.advanceOwn(this.#reportedState);
  }

  /** Announces in subsequent messages that this node is leaving. */
  leave(): void {
    this.list.leave();
  }

  // Inputs.

  /** Runs rounds and probes, and updates verdicts. Call it every few milliseconds, or at `dueAt`. */
  tick(now: number): void {
    if (now < this.#dueAt || !this.#begun) return;
    const lateMs = now - this.#dueAt;
    const late = lateMs > this.#times.lateMs;
    if (late) this.#creditPause(lateMs, now);
    // After a local pause, received messages are still unread, so skip the review. A node that is late on
    // every tick still reaches verdicts, though slowly, because it credits that time to its peers.
    const paused = late && !this.#lateBefore;
    this.#lateBefore = late;
    if (now >= this.#roundAt) {
      this.#round(now);
      if (!paused) for (const peer of this.#peers) if (peer !== undefined) this.#review(peer, now);
    } else if (!paused) {
      for (const peer of this.#reviewed) this.#review(peer, now);
    }
    const reviewAt = this.#reviewed.size > 0 || paused ? now + this.#times.reviewMs : this.#roundAt;
    this.#dueAt = Math.min(this.#roundAt, reviewAt);
  }

  /** Records that a frame of any kind arrived from the peer. */
  heard(number: number, now: number): void {
    const peer = this.#peers[number];
    if (peer === undefined) return;
    peer.detector.heard(now);
    peer.heardAt = now;
    peer.heardThrough = number;
    peer.replyExpectedAt = NONE;
    if (this.#relays.hasPending) {
      for (const requester of this.#relays.answered(number, now)) this.#actions.confirm(requester, number);
    }
    if (peer.localStatus === STATUS_DOWN || peer.localStatus === STATUS_SUSPECT)
      this.#setLocalStatus(peer, STATUS_ALIVE);
  }

  /**
   * Records that the peer is reachable in both directions: it answered a ping, or the outbound connection
   * opened.
   */
  answered(number: number, now: number): void {
    this.heard(number, now);
    const peer = this.#peers[number];
    if (peer === undefined) return;
    peer.askedAt = NONE;
    this.#stopProbing(peer);
    this.#avoid(peer, peer.localStatus === STATUS_LEFT);
  }

  /** Pings the peer on a new connection, so that both sides exchange their state immediately. */
  connected(number: number, now: number): void {
    const peer = this.#peers[number];
    if (peer !== undefined && this.#begun) this.#ping(peer, now);
  }

  /** Starts probing the peer because the outbound connection broke. */
  disconnected(number: number, now: number): void {
    const peer = this.#peers[number];
    if (peer === undefined) return;
    this.list.forgetListHash(number);
    if (peer.askedAt === NONE) peer.askedAt = now;
    if (peer.localStatus !== STATUS_LEFT && peer.localStatus !== STATUS_DOWN) this.#probe(peer, now);
  }

  /** Records that a reply is expected from the peer. If nothing arrives, it is pinged ahead of schedule. */
  expectReply(number: number, now: number): void {
    const peer = this.#peers[number];
    if (peer !== undefined && peer.replyExpectedAt === NONE) peer.replyExpectedAt = now;
  }

  /** Pings `target` on behalf of `requester`, which cannot reach it, and reports a reply. */
  pingRequested(requester: number, target: number, now: number): void {
    if (this.#peers[target] === undefined || this.#peers[requester] === undefined) return;
    this.#relays.recordRequest(requester, target, now);
    this.#actions.ping(target);
  }

  /** Records that an indirect probe of `target` through `via` succeeded. */
  confirmed(via: number, target: number, now: number): void {
    const peer = this.#peers[target];
    if (peer !== undefined) this.#heardOf(peer, via, now, true);
  }

  /** Appends the gossip for a PING or PONG to `peer`. Writes nothing before `begin`. */
  writeGossip(writer: ByteWriter, peer: number): void {
    if (this.#begun) this.list.write(writer, peer);
  }

  /**
   * Merges the gossip of a PING or PONG from `peer`.
   *
   * @throws CodedError `protocol` if it is malformed
   */
  readGossip(reader: ByteReader, peer: number, now: number): void {
    if (reader.remaining === 0) return;
    this.#readAt = now;
    this.list.read(reader, peer, this);
  }

  // Callbacks from the gossip list.

  refuted(): void {
    this.#actions.refuted();
  }

  entryChanged(member: number, changed: number, from: number): void {
    const peer = this.#peers[member];
    assert(peer !== undefined, 'the list reports no changes of the local entry');
    const { status } = this.list.entries[member]!;
    const now = this.#readAt;
    if ((changed & CHANGED_STATUS) === 0) {
      if ((changed & CHANGED_COUNTER) !== 0 && from !== member) this.#heardOf(peer, from, now, false);
      return;
    }
    if (status === STATUS_LEFT) {
      this.#stopProbing(peer);
      this.#setLocalStatus(peer, STATUS_LEFT);
      this.#avoid(peer, true);
    } else if (status === STATUS_ALIVE) {
      this.#heardOf(peer, from, now, true);
    } else {
      // Probe the member before accepting the rumor.
      peer.accusedAt = now;
      if (peer.localStatus === STATUS_ALIVE) this.#probe(peer, now);
    }
  }

  // Views.

  isAvoided(number: number): boolean {
    return this.#peers[number]?.avoided === true;
  }

  /** Returns this node's view of a member, or undefined for the node itself. */
  view(number: number, now: number): PeerView | undefined {
    const peer = this.#peers[number];
    if (peer === undefined) return undefined;
    const entry: GossipEntry = this.list.entries[number]!;
    const { localStatus, avoided, heardThrough } = peer;
    const through = avoided && localStatus < STATUS_DOWN && heardThrough !== number && heardThrough !== NONE;
    return {
      status: STATUS_NAMES[localStatus]!,
      incarnation: entry.incarnation,
      phi: peer.detector.phi(now),
      avoided,
      seenThrough: through ? this.list.index.ids[heardThrough] : undefined,
      epoch: entry.epoch,
      settledEpoch: entry.settledEpoch,
      rebuildingSince: entry.rebuildingSince,
      hintsClosedUpTo: entry.hintsClosedUpTo,
      hasRoom: entry.hasRoom,
    };
  }

  // Internals.

  #creditPause(lateMs: number, now: number): void {
    for (const peer of this.#peers) peer?.creditPause(lateMs, now);
  }

  #round(now: number): void {
    // Missed rounds are not made up.
    this.#roundAt = Math.max(this.#roundAt + this.#times.intervalMs, now + this.#times.intervalMs / 2);
    this.list.advanceOwn(this.#reportedState);
    const count = Math.min(PEERS_PER_ROUND, this.#order.length);
    for (let i = 0; i < count; i++) this.#ping(this.#peers[this.#nextInOrder()]!, now);
  }

  #nextInOrder(): number {
    const order = this.#order;
    if (this.#orderAt >= order.length) {
      this.#orderAt = 0;
      for (let i = order.length - 1; i > 0; i--) {
        const other = this.#random.u32() % (i + 1);
        const swapped = order[i]!;
        order[i] = order[other]!;
        order[other] = swapped;
      }
    }
    return order[this.#orderAt++]!;
  }

  #ping(peer: Peer, now: number): void {
    if (peer.askedAt === NONE) peer.askedAt = now;
    peer.pingedAt = now;
    this.#actions.ping(peer.number);
  }

  /** Records an indirect sign of life. `refutesSuspicion` is true if it is newer than any suspicion. */
  #heardOf(peer: Peer, via: number, now: number, refutesSuspicion: boolean): void {
    if (peer.localStatus === STATUS_DOWN && !refutesSuspicion) return;
    peer.detector.heard(now);
    peer.heardThrough = via;
    if (peer.localStatus !== STATUS_ALIVE && refutesSuspicion) this.#setLocalStatus(peer, STATUS_ALIVE);
  }

  #probe(peer: Peer, now: number): void {
    this.#reviewed.add(peer);
    this.#dueAt = Math.min(this.#dueAt, now + this.#times.reviewMs);
    if (peer.probingSince !== NONE) return;
    peer.probingSince = now;
    this.#ping(peer, now);
  }

  #stopProbing(peer: Peer): void {
    peer.probingSince = NONE;
    this.#reviewed.delete(peer);
  }

  /** Decides whether to avoid, probe, suspect or mark down one peer. */
  #review(peer: Peer, now: number): void {
    const times = this.#times;
    if (peer.localStatus === STATUS_LEFT) return;
    const silent = now - peer.detector.lastAt > times.probeAfterMs && peer.detector.phi(now) >= PHI_SUSPECT;
    const waitedMs = peer.askedAt === NONE ? 0 : now - peer.askedAt;
    const isUnresponsive = waitedMs >= times.avoidAfterMs && now - peer.heardAt > times.silenceMaxMs;
    const ignoresPings = waitedMs >= times.oneWayAfterMs;
    this.#avoid(peer, isUnresponsive || ignoresPings || silent || peer.localStatus === STATUS_DOWN);
    if (peer.localStatus === STATUS_DOWN) return;
    if (peer.probingSince === NONE) {
      const isReplyOverdue =
        peer.replyExpectedAt !== NONE && now - peer.replyExpectedAt >= 2 * times.intervalMs;
      if (waitedMs >= times.probeAfterMs || silent || this.#isAccused(peer, now)) this.#probe(peer, now);
      else if (isReplyOverdue && peer.askedAt === NONE) this.#ping(peer, now);
      return;
    }
    this.#escalate(peer, now);
    if (peer.probingSince !== NONE) this.#continueProbing(peer, now);
  }

  /**
   * Returns true if the list marks the peer as not alive and it has been silent long enough for that to be
   * plausible.
   */
  #isAccused(peer: Peer, now: number): boolean {
    const { status } = this.list.entries[peer.number]!;
    return status !== STATUS_ALIVE && now - peer.detector.lastAt >= this.#times.probeAfterMs;
  }

  #continueProbing(peer: Peer, now: number): void {
    const times = this.#times;
    if (now - peer.pingedAt >= times.probeIntervalMs) this.#ping(peer, now);
    const tried = now - peer.probingSince >= times.probeIntervalMs;
    const isSilent = now - peer.detector.lastAt >= times.probeAfterMs;
    if (!tried || !isSilent || now - peer.requestedAt < times.requestIntervalMs) return;
    peer.requestedAt = now;
    const order = this.#order;
    const start = this.#random.u32() % order.length;
    let asked = 0;
    for (let i = 0; i < order.length && asked < PROBERS; i++) {
      const via = this.#peers[order[(start + i) % order.length]!]!;
      if (via === peer || via.avoided) continue;
      asked++;
      this.#actions.pingRequest(via.number, peer.number);
    }
  }

  #escalate(peer: Peer, now: number): void {
    const times = this.#times;
    const entry = this.list.entries[peer.number]!;
    // Any sign of life restarts the timer.
    const since = Math.max(peer.probingSince, peer.detector.lastAt);
    if (now - since < times.suspectAfterMs) return;
    // Indirect probes must have been requested since then, and have had time to succeed.
    if (peer.requestedAt < since) return;
    if (entry.status === STATUS_ALIVE) {
      if (now - peer.requestedAt < times.probeIntervalMs) return;
      this.list.accuse(peer.number, STATUS_SUSPECT);
      peer.accusedAt = now;
    }
    const silence = now - peer.detector.lastAt;
    if (entry.status === STATUS_SUSPECT) {
      this.#setLocalStatus(peer, STATUS_SUSPECT);
      if (now - Math.max(peer.accusedAt, peer.detector.lastAt) < times.suspicionMs) return;
      this.list.accuse(peer.number, STATUS_DOWN);
    }
    if (entry.status === STATUS_DOWN && silence >= times.rumorSilenceMs) {
      this.#setLocalStatus(peer, STATUS_DOWN);
      this.#stopProbing(peer);
      this.#avoid(peer, true);
    }
  }

  #setLocalStatus(peer: Peer, localStatus: typeof peer.localStatus): void {
    if (
      peer.localStatus === localStatus ||
      (peer.localStatus === STATUS_LEFT && localStatus !== STATUS_ALIVE)
    )
      return;
    peer.localStatus = localStatus;
    this.#actions.changed(peer.number);
  }

  #avoid(peer: Peer, avoided: boolean): void {
    if (peer.avoided === avoided) return;
    peer.avoided = avoided;
    this.#actions.changed(peer.number);
  }
}

/**
 * The simulated network, which replaces the TCP transport.
 *
 * Each pair of nodes has one connection per direction. Frames arrive in order, each after a random delay.
 * Faults behave as in TCP. A blocked link holds frames back until it heals. A broken connection loses all but
 * the first few of its frames. A peer's death is noticed at once if its process exited, and only after a long
 * silence if it lost power. Late frames of an old connection may arrive while a new one is open.
 *
 * On request (`setLinkFaults`), the network is worse than TCP: it drops, duplicates or reorders single frames, so
 * that the guarantees do not depend on the transport. A connection may also be half-open, discarding
 * everything without the sender's knowledge.
 */

import { readU32 } from '../../src/base/bytes.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { ClusterCheck } from '../../src/ports/cluster-check.ts';
import {
  GONE_MS,
  type NodeId,
  type PeerAddress,
  type Transport,
  type TransportHandler,
} from '../../src/ports/transport.ts';
import type { Micros, Schedule } from './schedule.ts';
import { EVENT, type Trace } from './trace.ts';

/** The fault-free behaviour of the network. Times are in microseconds. */
export interface NetworkProfile {
  /** Minimum latency of a frame. */
  readonly delayMinUs: number;
  /** Mean of the additional, exponentially distributed latency. */
  readonly delayMeanUs: number;
  /** Fraction of frames that take up to `delayTailUs` longer. */
  readonly tailShare: number;
  readonly delayTailUs: number;
  /** Capacity of a connection in frames. `send` rejects any more. */
  readonly queueFramesMax: number;
  /** The site of each node, and the additional latency between two of them. */
  readonly interSite?: { readonly ofNode: readonly string[]; readonly delayUs: number };
}

/** The faults of one direction of a link: four probabilities per frame, and a delay for all frames. */
export interface LinkFaults {
  /** The frame is lost, although later ones arrive. */
  readonly drop: number;
  /** The frame is delivered again later. */
  readonly double: number;
  /** The frame is delivered after later frames. */
  readonly reorder: number;
  /** A packet is lost, and TCP sends it again after a timeout that doubles each time. Later frames wait for it. */
  readonly loss: number;
  readonly delayUs: number;
}

const NO_FAULTS: LinkFaults = { drop: 0, double: 0, reorder: 0, loss: 0, delayUs: 0 };

/** Maximum extra delay of a reordered or duplicated frame. */
const REORDER_DELAY_MAX_US = 150_000;

/** Maximum latency, however slow the link, without the delays of `LinkFaults`. */
const DELAY_MAX_US = 1_500_000;

/** TCP's first retransmission timeout, and the one after which a simulated packet always arrives. */
const RETRANSMISSION_US = { min: 200_000, max: 3_200_000 } as const;

/** A link that loses more of its packets is not prompt even while its queue is empty: one frame in ten is then over half a second late. */
const PROMPT_LOSS_MAX = 0.25;

const slabBytes = 64 * 1024;

/** The network's callbacks into the cluster that runs a process. */
export interface NetworkHost {
  /** Runs an input on node `index`, or queues it while the node is frozen. */
  input(index: number, run: (handler: TransportHandler) => void): void;
  /** Returns true if the process can take part in a handshake now. */
  reachable(index: number): boolean;
  /** Returns the check that the process makes in each handshake. */
  clusterCheck(index: number): ClusterCheck;
}

interface Queued {
  readonly frame: Uint8Array;
  readonly at: Micros;
}

/** A one-way connection between two nodes. */
class Connection {
  readonly from: number;
  readonly to: number;
  up = false;
  dialing = false;
  /**
   * Incarnations of sender and receiver when the connection opened. A frame never reaches a later process.
   */
  fromIncarnation = 0;
  toIncarnation = 0;
  /** Number of network partitions that block this direction. */
  blocked = 0;
  /** The connection is half-open: frames are discarded until the sender notices. */
  isHalfOpen = false;
  /** True if the sender considers the receiver a member, and so keeps a connection to it. */
  wanted = false;
  /** True if connection attempts are refused. */
  refused = false;
  slowFactor = 1;
  corruptNext = 0;
  faults: LinkFaults = NO_FAULTS;
  /** When it last opened, and when it last lost or damaged a frame. */
  openedAt: Micros = 0;
  lostFrameAt: Micros = Number.NEGATIVE_INFINITY;
  lastAt: Micros = 0;
  /** Time of the next delivery event; infinity if none is scheduled. */
  pumpAt: Micros = Number.POSITIVE_INFINITY;
  queue: Queued[] = [];
  head = 0;
  readonly pump: () => void;

  constructor(from: number, to: number, pump: (connection: Connection) => void) {
    this.from = from;
    this.to = to;
    this.pump = () => pump(this);
  }

  clear(): void {
    this.queue = [];
    this.head = 0;
  }
}

export class SimNetwork {
  /** Number of frames corrupted in transit. */
  framesCorrupted = 0;
  /** Numbers of frames that were dropped, and that were duplicated or reordered. */
  framesDropped = 0;
  framesReordered = 0;
  /** If true, `queueFramesMax` is ignored. */
  ignoresQueueLimit = false;
  /**
   * The limit counts frames in flight, so over a long round trip even an idle cluster exceeds it. Between sites it is therefore a
   * fault that breaks every link about once a second, and it ends with the other faults. Within a site it stays.
   */
  limitsQueuesBetweenSites = true;
  /** When that limit last rejected a frame. */
  overflowedAt: Micros = Number.NEGATIVE_INFINITY;
  /** Until this time, a frame or a dial may still wait for the retransmission of a lost packet. */
  retransmitsUntil: Micros = Number.NEGATIVE_INFINITY;
  #healed = false;
  readonly #schedule: Schedule;
  readonly #prng: Prng;
  readonly #trace: Trace;
  readonly #profile: NetworkProfile;
  /** The host of each node's latest process. */
  readonly #hosts: NetworkHost[];
  readonly #ids: readonly NodeId[];
  readonly #connections: Connection[][] = [];
  readonly #incarnations: number[];
  readonly #alive: boolean[];
  /** The members known to each process. It rejects connections from other nodes. */
  readonly #known: (ReadonlySet<NodeId> | undefined)[];
  /** The peer addresses known to each process. */
  readonly #addresses: ReadonlyMap<NodeId, string>[];
  /** Frames are copied into this slab, because a sender may reuse its buffer at once. */
  #slab: Uint8Array = new Uint8Array(0);
  #slabUsed = 0;

  constructor(
    schedule: Schedule,
    prng: Prng,
    trace: Trace,
    profile: NetworkProfile,
    ids: readonly NodeId[],
    host: NetworkHost,
  ) {
    this.#schedule = schedule;
    this.#prng = prng;
    this.#trace = trace;
    this.#profile = profile;
    this.#hosts = ids.map(() => host);
    this.#ids = ids;
    this.#incarnations = ids.map(() => 0);
    this.#alive = ids.map(() => false);
    this.#known = ids.map(() => undefined);
    this.#addresses = ids.map(() => new Map());
    const pump = (connection: Connection) => this.#pump(connection);
    for (let from = 0; from < ids.length; from++) {
      this.#connections.push(ids.map((_, to) => new Connection(from, to, pump)));
    }
  }

  /** Attaches a new process of node `index`, dials the members that it knows, and returns its transport. */
  attach(index: number, members: readonly NodeId[], host: NetworkHost = this.#hosts[index]!): Transport {
    this.#hosts[index] = host;
    this.#alive[index] = true;
    this.#known[index] = new Set(members);
    this.#addresses[index] = new Map();
    const incarnation = ++this.#incarnations[index]!;
    for (let peer = 0; peer < this.#ids.length; peer++) {
      if (peer === index) continue;
      const outward = this.#connections[index]![peer]!;
      outward.wanted = members.includes(this.#ids[peer]!);
      if (outward.wanted) this.#dial(outward, this.#prng.below(2000));
      // A connection to the previous incarnation is reset by its next frame.
      const inward = this.#connections[peer]![index]!;
      if (inward.up && inward.toIncarnation !== incarnation) {
        this.#schedule.after(this.#delay(inward), () => {
          if (inward.up && inward.toIncarnation !== incarnation)
            this.#break(inward, 'connection reset by peer');
        });
      }
    }
    return {
      bootId: incarnation,
      send: (peer, frame) =>
        this.#incarnations[index] === incarnation && this.#send(index, this.#ids.indexOf(peer), frame),
      isDrained: () => true,
      setPeers: (peers) => {
        if (this.#incarnations[index] === incarnation) this.#setPeers(index, peers);
      },
      reset: (peer, reason) => {
        const to = this.#ids.indexOf(peer);
        if (to < 0 || to === index || this.#incarnations[index] !== incarnation) return;
        const connection = this.#connections[index]![to]!;
        if (connection.wanted) this.#break(connection, reason);
      },
      disconnect: (peer, reason) => {
        const to = this.#ids.indexOf(peer);
        if (to >= 0 && to !== index && this.#incarnations[index] === incarnation)
          this.#disconnect(index, to, reason);
      },
    };
  }

  /**
   * Detaches the process of node `index`. After a crash, the kernel still sends some buffered frames and
   * closes the connections. After a power loss (`silent`), the peers receive nothing.
   */
  detach(index: number, silent: boolean): void {
    this.#alive[index] = false;
    this.#incarnations[index]!++;
    for (let peer = 0; peer < this.#ids.length; peer++) {
      if (peer === index) continue;
      const outward = this.#connections[index]![peer]!;
      if (silent) outward.clear();
      else this.#dropTail(outward);
      outward.up = false;
      const inward = this.#connections[peer]![index]!;
      inward.clear();
      if (!inward.up) continue;
      inward.isHalfOpen = true;
      const incarnation = inward.toIncarnation;
      const notice = silent ? 1_000_000 + this.#prng.below(4_000_000) : this.#delay(inward);
      this.#schedule.after(notice, () => {
        if (inward.up && inward.isHalfOpen && inward.toIncarnation === incarnation)
          this.#break(inward, 'connection lost');
      });
    }
  }

  /** Updates a node's peers. Connections to removed peers drain, and are not dialled again. */
  #setPeers(index: number, peers: readonly PeerAddress[]): void {
    const before = this.#addresses[index]!;
    const after = new Map(peers.map(({ id, host, peerPort }) => [id, `${host}:${peerPort}`]));
    this.#known[index] = new Set(after.keys());
    this.#addresses[index] = after;
    for (let peer = 0; peer < this.#ids.length; peer++) {
      if (peer === index) continue;
      const id = this.#ids[peer]!;
      const connection = this.#connections[index]![peer]!;
      const wanted = after.has(id);
      if (wanted && connection.wanted) {
        if (before.has(id) && before.get(id) !== after.get(id))
          this.#break(connection, 'the peer has another address');
      } else if (wanted) {
        connection.wanted = true;
        this.#close(connection);
        this.#dial(connection, this.#prng.below(2000));
      } else if (connection.wanted) {
        connection.wanted = false;
        this.#schedule.after(GONE_MS * 1000, this.#disconnectLater(index, peer));
      }
    }
  }

  /** Returns a callback that closes both connections with a former member, unless it has rejoined. */
  #disconnectLater(index: number, peer: number): () => void {
    const incarnation = this.#incarnations[index]!;
    return () => {
      const connection = this.#connections[index]![peer]!;
      if (this.#incarnations[index] !== incarnation || connection.wanted) return;
      this.#close(connection);
      const inward = this.#connections[peer]![index]!;
      if (inward.toIncarnation === incarnation) this.#break(inward, 'the peer closed the connection');
    };
  }

  /** Closes both connections of a node with a peer. The peer notices that after the link's delay. */
  #disconnect(index: number, peer: number, reason: string): void {
    this.#break(this.#connections[index]![peer]!, reason);
    const inward = this.#connections[peer]![index]!;
    if (!inward.up) return;
    const { openedAt } = inward;
    this.halfOpen(peer, index);
    this.#schedule.after(this.#delay(inward), () => {
      if (inward.openedAt === openedAt) this.#break(inward, 'the peer closed the connection');
    });
  }

  /** Closes a connection without notifying its sender. */
  #close(connection: Connection): void {
    connection.up = false;
    connection.isHalfOpen = false;
    connection.clear();
  }

  /** Blocks one direction. Calls nest: each needs its own `unblock`. */
  block(from: number, to: number): void {
    this.#connections[from]![to]!.blocked++;
  }

  unblock(from: number, to: number): void {
    const connection = this.#connections[from]![to]!;
    if (connection.blocked > 0) connection.blocked--;
    if (connection.blocked === 0) this.#resume(connection);
  }

  /** Heals all links, restores their normal latency, and disables tail latency. */
  healAll(): void {
    this.#healed = true;
    for (const row of this.#connections) {
      for (const connection of row) {
        connection.blocked = 0;
        connection.refused = false;
        connection.slowFactor = 1;
        connection.corruptNext = 0;
        connection.faults = NO_FAULTS;
        this.#capDelays(connection);
        this.#resume(connection);
      }
    }
  }

  /** Like a firewall rule, breaks one direction and refuses new connections until called with false. */
  refuse(from: number, to: number, refused: boolean): void {
    const connection = this.#connections[from]![to]!;
    connection.refused = refused;
    if (refused) this.#break(connection, 'connection refused');
  }

  /** Multiplies the latency of one direction; 1 restores it. */
  slow(from: number, to: number, factor: number): void {
    this.#connections[from]![to]!.slowFactor = factor;
  }

  /** Resets a connection, as a middlebox might. */
  breakConnection(from: number, to: number): void {
    this.#break(this.#connections[from]![to]!, 'connection reset');
  }

  /** Sets the frame faults of one direction. Omitted fields keep their values. */
  setLinkFaults(from: number, to: number, change: Partial<LinkFaults>): void {
    const connection = this.#connections[from]![to]!;
    connection.faults = { ...connection.faults, ...change };
  }

  /**
   * Makes one direction discard all frames without notifying the sender, as if a middlebox had dropped the
   * connection's state. Only reconnecting helps.
   */
  halfOpen(from: number, to: number): void {
    const connection = this.#connections[from]![to]!;
    if (!connection.up) return;
    connection.isHalfOpen = true;
    connection.clear();
  }

  /** Corrupts the next `count` frames of one direction. */
  corrupt(from: number, to: number, count: number): void {
    this.#connections[from]![to]!.corruptNext += count;
  }

  /** Returns true if one direction passes no frames, whether or not a process sends any. */
  isCut(from: number, to: number): boolean {
    const { blocked, refused } = this.#connections[from]![to]!;
    return blocked > 0 || refused;
  }

  /** Returns true if the current process of `from` has a connection that delivers frames to the current one of `to`. */
  isOpen(from: number, to: number): boolean {
    const { up, wanted, isHalfOpen, blocked, toIncarnation } = this.#connections[from]![to]!;
    return up && wanted && !isHalfOpen && blocked === 0 && toIncarnation === this.#incarnations[to];
  }

  /** Returns true if that connection has been open and lost no frame since a time, and delivers its frames within `lateUs`. */
  isPrompt(from: number, to: number, since: Micros, lateUs: Micros): boolean {
    const { openedAt, lostFrameAt, lastAt, faults } = this.#connections[from]![to]!;
    const delayUs = Math.max(lastAt - this.#schedule.now, faults.delayUs);
    const isSteady = Math.max(openedAt, lostFrameAt) < since && faults.loss <= PROMPT_LOSS_MAX;
    return this.isOpen(from, to) && isSteady && delayUs < lateUs;
  }

  #limitsQueue(from: number, to: number): boolean {
    const sites = this.#profile.interSite?.ofNode;
    return !this.ignoresQueueLimit && (this.limitsQueuesBetweenSites || sites?.[from] === sites?.[to]);
  }

  #send(from: number, to: number, frame: Uint8Array): boolean {
    if (to < 0 || to === from) return false;
    const connection = this.#connections[from]![to]!;
    const isFull =
      connection.queue.length - connection.head >= this.#profile.queueFramesMax &&
      this.#limitsQueue(from, to);
    if (isFull) connection.lostFrameAt = this.#schedule.now;
    if (isFull) this.overflowedAt = this.#schedule.now;
    if (!connection.up || !connection.wanted || isFull) return false;
    if (connection.isHalfOpen || connection.toIncarnation !== this.#incarnations[to]) return true;
    let sent = this.#copy(frame);
    if (connection.corruptNext > 0) {
      connection.corruptNext--;
      sent = this.#damage(frame, connection);
    }
    if (connection.faults !== NO_FAULTS && this.#injectFaults(connection, sent)) return true;
    const at = Math.max(connection.lastAt, Math.floor(this.#schedule.now + this.#delay(connection)));
    connection.lastAt = at;
    connection.queue.push({ frame: sent, at });
    this.#arm(connection);
    return true;
  }

  #copy(frame: Uint8Array): Uint8Array {
    if (frame.length > slabBytes / 8) return frame.slice();
    if (this.#slabUsed + frame.length > this.#slab.length) {
      this.#slab = new Uint8Array(slabBytes);
      this.#slabUsed = 0;
    }
    const copy = this.#slab.subarray(this.#slabUsed, this.#slabUsed + frame.length);
    this.#slabUsed += frame.length;
    copy.set(frame);
    return copy;
  }

  /**
   * Applies the link's frame faults. Returns true if the frame was dropped or reordered, and must not be
   * queued.
   */
  #injectFaults(connection: Connection, frame: Uint8Array): boolean {
    const { drop, double, reorder } = connection.faults;
    if (drop > 0 && this.#prng.chance(drop)) {
      this.framesDropped++;
      connection.lostFrameAt = this.#schedule.now;
      this.#trace.log(
        this.#schedule.now,
        () => `${this.#name(connection)} a frame of ${frame.length} bytes is lost`,
      );
      return true;
    }
    if (double > 0 && this.#prng.chance(double)) this.#deliverOutOfOrder(connection, frame);
    if (reorder === 0 || !this.#prng.chance(reorder)) return false;
    this.#deliverOutOfOrder(connection, frame);
    return true;
  }

  /** Delivers a frame outside the queue, unless the link is blocked at its arrival time. */
  #deliverOutOfOrder(connection: Connection, frame: Uint8Array): void {
    this.framesReordered++;
    const { fromIncarnation, toIncarnation } = connection;
    const at =
      this.#schedule.now + Math.floor(this.#delay(connection)) + this.#prng.below(REORDER_DELAY_MAX_US);
    this.#schedule.at(at, () => {
      if (connection.blocked === 0) this.#deliver(connection, fromIncarnation, toIncarnation, frame);
    });
  }

  #damage(frame: Uint8Array, connection: Connection): Uint8Array {
    const damaged = frame.slice();
    const flips = this.#prng.between(1, 3);
    for (let i = 0; i < flips; i++) {
      const at = this.#prng.below(damaged.length);
      damaged[at] = damaged[at]! ^ (1 << this.#prng.below(8));
    }
    this.framesCorrupted++;
    connection.lostFrameAt = this.#schedule.now;
    this.#trace.add(this.#schedule.now, EVENT.frameCorrupted, connection.from, connection.to, flips);
    this.#trace.log(
      this.#schedule.now,
      () => `${this.#name(connection)} a frame of ${frame.length} bytes is damaged`,
    );
    return damaged;
  }

  #delay(connection: Connection): Micros {
    const profile = this.#profile;
    let delay = profile.delayMinUs - profile.delayMeanUs * Math.log(1 - this.#prng.unit());
    if (profile.tailShare > 0 && !this.#healed && this.#prng.chance(profile.tailShare))
      delay += this.#prng.below(profile.delayTailUs);
    const { interSite } = profile;
    const interSiteUs =
      interSite?.ofNode[connection.from] === interSite?.ofNode[connection.to] ? 0 : interSite!.delayUs;
    const { loss, delayUs } = connection.faults;
    let totalUs = Math.min(delay * connection.slowFactor + interSiteUs, DELAY_MAX_US) + delayUs;
    for (
      let us: number = RETRANSMISSION_US.min;
      loss > 0 && us <= RETRANSMISSION_US.max && this.#prng.chance(loss);
      us *= 2
    )
      totalUs += us;
    // A dial takes two such delays.
    if (loss > 0) this.retransmitsUntil = Math.max(this.retransmitsUntil, this.#schedule.now + 2 * totalUs);
    return totalUs;
  }

  #arm(connection: Connection): void {
    if (connection.blocked > 0 || connection.head >= connection.queue.length) return;
    const at = Math.max(connection.queue[connection.head]!.at, this.#schedule.now);
    if (connection.pumpAt <= at) return;
    connection.pumpAt = at;
    this.#schedule.at(at, connection.pump);
  }

  /** Delivers the first frame if it is due. */
  #pump(connection: Connection): void {
    // Ignore a stale event that was scheduled for a connection that has since broken.
    if (this.#schedule.now < connection.pumpAt) return;
    connection.pumpAt = Number.POSITIVE_INFINITY;
    if (connection.blocked > 0 || connection.head >= connection.queue.length) return;
    const first = connection.queue[connection.head]!;
    if (first.at <= this.#schedule.now) {
      connection.head++;
      if (connection.head === connection.queue.length) connection.clear();
      this.#deliver(connection, connection.fromIncarnation, connection.toIncarnation, first.frame);
    }
    this.#arm(connection);
  }

  /** Delivers a frame, unless the receiver has restarted or a later process of the sender has connected. */
  #deliver(connection: Connection, fromIncarnation: number, toIncarnation: number, frame: Uint8Array): void {
    const { from, to } = connection;
    if (this.#incarnations[to] !== toIncarnation || fromIncarnation < connection.fromIncarnation) return;
    this.#trace.events++;
    this.#trace.add(
      this.#schedule.now,
      EVENT.frame,
      to,
      frame.length > 8 ? readU32(frame, 4) : 0,
      frame.length,
    );
    this.#trace.log(
      this.#schedule.now,
      () => `${this.#ids[from]}→${this.#ids[to]} frame of ${frame.length} bytes`,
    );
    this.#hosts[to]!.input(to, (handler) => handler.frame(this.#ids[from]!, frame));
  }

  /**
   * After a network partition heals, delivers the held frames after a retransmission delay, and redials if
   * needed.
   */
  #resume(connection: Connection): void {
    if (connection.head < connection.queue.length && connection.pumpAt === Number.POSITIVE_INFINITY) {
      let at = this.#schedule.now + this.#prng.between(1000, 200_000);
      const held: Queued[] = [];
      for (let i = connection.head; i < connection.queue.length; i++) {
        at = Math.max(at, connection.queue[i]!.at);
        held.push({ frame: connection.queue[i]!.frame, at });
      }
      connection.queue = held;
      connection.head = 0;
      connection.lastAt = at;
      this.#arm(connection);
    }
    if (
      !connection.up &&
      connection.wanted &&
      this.#alive[connection.from] &&
      connection.from !== connection.to
    )
      this.#dial(connection, 0);
  }

  /** Caps the remaining delay of frames that a slow link was holding. */
  #capDelays(connection: Connection): void {
    const soon = this.#schedule.now + 200_000;
    if (connection.lastAt <= soon) return;
    connection.queue = connection.queue
      .slice(connection.head)
      .map(({ frame, at }) => ({ frame, at: Math.min(at, soon) }));
    connection.head = 0;
    connection.lastAt = soon;
    this.#arm(connection);
  }

  /** Drops the tail of the queue. The first few frames still arrive, possibly very late. */
  #dropTail(connection: Connection): void {
    if (connection.blocked === 0) {
      const { fromIncarnation, toIncarnation } = connection;
      const kept = this.#prng.below(connection.queue.length - connection.head + 1);
      for (let i = connection.head; i < connection.head + kept; i++) {
        const { frame, at } = connection.queue[i]!;
        this.#schedule.at(at, () => this.#deliver(connection, fromIncarnation, toIncarnation, frame));
      }
    }
    connection.clear();
  }

  #break(connection: Connection, reason: string): void {
    if (!connection.up) return;
    connection.up = false;
    connection.isHalfOpen = false;
    this.#dropTail(connection);
    const incarnation = this.#incarnations[connection.from]!;
    this.#schedule.after(0, () => {
      if (this.#incarnations[connection.from] !== incarnation || !connection.wanted) return;
      this.#trace.add(this.#schedule.now, EVENT.pipeDown, connection.from, connection.to, 0);
      this.#trace.log(this.#schedule.now, () => `${this.#name(connection)} connection down: ${reason}`);
      this.#hosts[connection.from]!.input(connection.from, (handler) =>
        handler.peerDown(this.#ids[connection.to]!, reason),
      );
      this.#dial(connection, this.#prng.between(1000, 50_000));
    });
  }

  /** Dials until the connection succeeds, which takes a round trip with neither direction blocked, and the consent of both ends. */
  #dial(connection: Connection, wait: Micros): void {
    if (connection.dialing) return;
    connection.dialing = true;
    const incarnation = this.#incarnations[connection.from]!;
    const attempt = (): void => {
      if (this.#incarnations[connection.from] !== incarnation) {
        connection.dialing = false;
        // If a newer process skipped its dial because this one was pending, dial for it.
        if (this.#alive[connection.from] && !connection.up && connection.wanted) this.#dial(connection, 0);
        return;
      }
      if (!connection.wanted) {
        connection.dialing = false;
        return;
      }
      if (!this.#isAccepted(connection)) {
        this.#schedule.after(this.#prng.between(20_000, 120_000), attempt);
        return;
      }
      connection.dialing = false;
      this.#open(connection);
    };
    this.#schedule.after(wait + 2 * this.#delay(connection), attempt);
  }

  #isAccepted({ from, to, refused, blocked }: Connection): boolean {
    const isCut = refused || blocked > 0 || this.#connections[to]![from]!.blocked > 0;
    if (isCut || !this.#alive[to] || ![from, to].every((index) => this.#hosts[index]!.reachable(index)))
      return false;
    // A node learns from the introduction of a peer that is not a member, too.
    return this.#shakeHands(from, to) && this.#known[to]?.has(this.#ids[from]!) !== false;
  }

  /** Returns true if each end admits the other. As over TCP, each sees the other's introduction even if it is refused itself. */
  #shakeHands(from: number, to: number): boolean {
    const [dialer, acceptor] = [this.#hosts[from]!.clusterCheck(from), this.#hosts[to]!.clusterCheck(to)];
    const [ofDialer, ofAcceptor] = [dialer.introduction, acceptor.introduction];
    if (ofDialer === undefined || ofAcceptor === undefined) return false;
    const refusals = [acceptor.admit(this.#ids[from]!, ofDialer), dialer.admit(this.#ids[to]!, ofAcceptor)];
    // A node whose introduction has changed meanwhile has closed its connections, including this one.
    const isCurrent =
      dialer.introduction?.kind === ofDialer.kind && acceptor.introduction?.kind === ofAcceptor.kind;
    return isCurrent && refusals.every((refusal) => refusal === undefined);
  }

  #open(connection: Connection): void {
    connection.up = true;
    connection.isHalfOpen = false;
    connection.fromIncarnation = this.#incarnations[connection.from]!;
    connection.toIncarnation = this.#incarnations[connection.to]!;
    connection.openedAt = connection.lastAt = this.#schedule.now;
    this.#trace.add(this.#schedule.now, EVENT.pipeUp, connection.from, connection.to, 0);
    this.#trace.log(this.#schedule.now, () => `${this.#name(connection)} connection up`);
    this.#hosts[connection.from]!.input(connection.from, (handler) =>
      handler.peerUp(this.#ids[connection.to]!),
    );
  }

  #name(connection: Connection): string {
    return `${this.#ids[connection.from]}→${this.#ids[connection.to]}`;
  }
}

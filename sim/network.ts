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

import { readU32 } from '../src/base/bytes.ts';
import type { Prng } from '../src/base/prng.ts';
import {
  GONE_MS,
  type NodeId,
  type PeerAddress,
  type Transport,
  type TransportHandler,
} from '../src/ports/transport.ts';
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
}

/** The faults of one direction of a link: three probabilities per frame, and a delay for all frames. */
export interface LinkTrouble {
  /** The frame is lost, although later ones arrive. */
  readonly drop: number;
  /** The frame is delivered again later. */
  readonly double: number;
  /** The frame is delivered after later frames. */
  readonly reorder: number;
  readonly delayUs: number;
}

const NO_TROUBLE: LinkTrouble = { drop: 0, double: 0, reorder: 0, delayUs: 0 };

/** Maximum extra delay of a reordered or duplicated frame. */
const STRAY_MAX_US = 150_000;

/** Maximum latency, however slow the link. */
const DELAY_MAX_US = 1_500_000;

const slabBytes = 64 * 1024;

/** The network's callbacks into the cluster. */
export interface NetworkHost {
  /** Runs an input on node `index`, or queues it while the node is frozen. */
  input(index: number, run: (handler: TransportHandler) => void): void;
  /** Returns true if the process can accept a connection now. */
  reachable(index: number): boolean;
}

interface Queued {
  readonly frame: Uint8Array;
  readonly at: Micros;
}

/** A one-way connection between two nodes. */
class Pipe {
  readonly from: number;
  readonly to: number;
  up = false;
  dialing = false;
  /**
   * Incarnations of sender and receiver when the connection opened. A frame never reaches a later process.
   */
  fromLife = 0;
  toLife = 0;
  /** Number of network partitions that block this direction. */
  blocked = 0;
  /** The connection is half-open: frames are discarded until the sender notices. */
  deaf = false;
  /** True if the sender considers the receiver a member, and so keeps a connection to it. */
  wanted = false;
  /** True if connection attempts are refused. */
  refused = false;
  slowFactor = 1;
  corruptNext = 0;
  trouble: LinkTrouble = NO_TROUBLE;
  lastAt: Micros = 0;
  /** Time of the next delivery event; infinity if none is scheduled. */
  pumpAt: Micros = Number.POSITIVE_INFINITY;
  queue: Queued[] = [];
  head = 0;
  readonly pump: () => void;

  constructor(from: number, to: number, pump: (pipe: Pipe) => void) {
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
  framesStrayed = 0;
  /** If true, `queueFramesMax` is ignored. */
  isRoomy = false;
  #healed = false;
  readonly #schedule: Schedule;
  readonly #prng: Prng;
  readonly #trace: Trace;
  readonly #profile: NetworkProfile;
  readonly #host: NetworkHost;
  readonly #ids: readonly NodeId[];
  readonly #pipes: Pipe[][] = [];
  readonly #lives: number[];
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
    this.#host = host;
    this.#ids = ids;
    this.#lives = ids.map(() => 0);
    this.#alive = ids.map(() => false);
    this.#known = ids.map(() => undefined);
    this.#addresses = ids.map(() => new Map());
    const pump = (pipe: Pipe) => this.#pump(pipe);
    for (let from = 0; from < ids.length; from++) {
      this.#pipes.push(ids.map((_, to) => new Pipe(from, to, pump)));
    }
  }

  /** Attaches a new process of node `index`, dials the members that it knows, and returns its transport. */
  attach(index: number, members: readonly NodeId[]): Transport {
    this.#alive[index] = true;
    this.#known[index] = new Set(members);
    this.#addresses[index] = new Map();
    const life = ++this.#lives[index]!;
    for (let peer = 0; peer < this.#ids.length; peer++) {
      if (peer === index) continue;
      const outward = this.#pipes[index]![peer]!;
      outward.wanted = members.includes(this.#ids[peer]!);
      if (outward.wanted) this.#dial(outward, this.#prng.below(2000));
      // A connection to the previous incarnation is reset by its next frame.
      const inward = this.#pipes[peer]![index]!;
      if (inward.up && inward.toLife !== life) {
        this.#schedule.after(this.#delay(inward), () => {
          if (inward.up && inward.toLife !== life) this.#break(inward, 'connection reset by peer');
        });
      }
    }
    return {
      bootId: life,
      send: (peer, frame) => this.#lives[index] === life && this.#send(index, this.#ids.indexOf(peer), frame),
      isDrained: () => true,
      setPeers: (peers) => {
        if (this.#lives[index] === life) this.#setPeers(index, peers);
      },
      reset: (peer, reason) => {
        const to = this.#ids.indexOf(peer);
        if (to < 0 || to === index || this.#lives[index] !== life) return;
        const pipe = this.#pipes[index]![to]!;
        if (pipe.wanted) this.#break(pipe, reason);
      },
    };
  }

  /**
   * Detaches the process of node `index`. After a crash, the kernel still sends some buffered frames and
   * closes the connections. After a power loss (`silent`), the peers receive nothing.
   */
  detach(index: number, silent: boolean): void {
    this.#alive[index] = false;
    this.#lives[index]!++;
    for (let peer = 0; peer < this.#ids.length; peer++) {
      if (peer === index) continue;
      const outward = this.#pipes[index]![peer]!;
      if (silent) outward.clear();
      else this.#spill(outward);
      outward.up = false;
      const inward = this.#pipes[peer]![index]!;
      inward.clear();
      if (!inward.up) continue;
      inward.deaf = true;
      const life = inward.toLife;
      const notice = silent ? 1_000_000 + this.#prng.below(4_000_000) : this.#delay(inward);
      this.#schedule.after(notice, () => {
        if (inward.up && inward.deaf && inward.toLife === life) this.#break(inward, 'connection lost');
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
      const pipe = this.#pipes[index]![peer]!;
      const wanted = after.has(id);
      if (wanted && pipe.wanted) {
        if (before.has(id) && before.get(id) !== after.get(id))
          this.#break(pipe, 'the peer has another address');
      } else if (wanted) {
        pipe.wanted = true;
        this.#hangUp(pipe);
        this.#dial(pipe, this.#prng.below(2000));
      } else if (pipe.wanted) {
        pipe.wanted = false;
        this.#schedule.after(GONE_MS * 1000, this.#parting(index, peer));
      }
    }
  }

  /** Returns a callback that closes both connections with a former member, unless it has rejoined. */
  #parting(index: number, peer: number): () => void {
    const life = this.#lives[index]!;
    return () => {
      const pipe = this.#pipes[index]![peer]!;
      if (this.#lives[index] !== life || pipe.wanted) return;
      this.#hangUp(pipe);
      const inward = this.#pipes[peer]![index]!;
      if (inward.toLife === life) this.#break(inward, 'the peer closed the connection');
    };
  }

  /** Closes a connection without notifying its sender. */
  #hangUp(pipe: Pipe): void {
    pipe.up = false;
    pipe.deaf = false;
    pipe.clear();
  }

  /** Blocks one direction. Calls nest: each needs its own `unblock`. */
  cut(from: number, to: number): void {
    this.#pipes[from]![to]!.blocked++;
  }

  mend(from: number, to: number): void {
    const pipe = this.#pipes[from]![to]!;
    if (pipe.blocked > 0) pipe.blocked--;
    if (pipe.blocked === 0) this.#resume(pipe);
  }

  /** Heals all links, restores their normal latency, and disables tail latency. */
  healAll(): void {
    this.#healed = true;
    for (const row of this.#pipes) {
      for (const pipe of row) {
        pipe.blocked = 0;
        pipe.refused = false;
        pipe.slowFactor = 1;
        pipe.corruptNext = 0;
        pipe.trouble = NO_TROUBLE;
        this.#hasten(pipe);
        this.#resume(pipe);
      }
    }
  }

  /** Like a firewall rule, breaks one direction and refuses new connections until called with false. */
  refuse(from: number, to: number, refused: boolean): void {
    const pipe = this.#pipes[from]![to]!;
    pipe.refused = refused;
    if (refused) this.#break(pipe, 'connection refused');
  }

  /** Multiplies the latency of one direction; 1 restores it. */
  slow(from: number, to: number, factor: number): void {
    this.#pipes[from]![to]!.slowFactor = factor;
  }

  /** Resets a connection, as a middlebox might. */
  breakPipe(from: number, to: number): void {
    this.#break(this.#pipes[from]![to]!, 'connection reset');
  }

  /** Sets the frame faults of one direction. Omitted fields keep their values. */
  trouble(from: number, to: number, change: Partial<LinkTrouble>): void {
    const pipe = this.#pipes[from]![to]!;
    pipe.trouble = { ...pipe.trouble, ...change };
  }

  /**
   * Makes one direction discard all frames without notifying the sender, as if a middlebox had dropped the
   * connection's state. Only reconnecting helps.
   */
  halfOpen(from: number, to: number): void {
    const pipe = this.#pipes[from]![to]!;
    if (!pipe.up) return;
    pipe.deaf = true;
    pipe.clear();
  }

  /** Corrupts the next `count` frames of one direction. */
  corrupt(from: number, to: number, count: number): void {
    this.#pipes[from]![to]!.corruptNext += count;
  }

  #send(from: number, to: number, frame: Uint8Array): boolean {
    if (to < 0 || to === from) return false;
    const pipe = this.#pipes[from]![to]!;
    const isFull = !this.isRoomy && pipe.queue.length - pipe.head >= this.#profile.queueFramesMax;
    if (!pipe.up || !pipe.wanted || isFull) return false;
    if (pipe.deaf || pipe.toLife !== this.#lives[to]) return true;
    let sent = this.#copy(frame);
    if (pipe.corruptNext > 0) {
      pipe.corruptNext--;
      sent = this.#damage(frame, pipe);
    }
    if (pipe.trouble !== NO_TROUBLE && this.#mistreat(pipe, sent)) return true;
    const at = Math.max(pipe.lastAt, Math.floor(this.#schedule.now + this.#delay(pipe)));
    pipe.lastAt = at;
    pipe.queue.push({ frame: sent, at });
    this.#arm(pipe);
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
  #mistreat(pipe: Pipe, frame: Uint8Array): boolean {
    const { drop, double, reorder } = pipe.trouble;
    if (drop > 0 && this.#prng.chance(drop)) {
      this.framesDropped++;
      this.#trace.say(
        this.#schedule.now,
        () => `${this.#name(pipe)} a frame of ${frame.length} bytes is lost`,
      );
      return true;
    }
    if (double > 0 && this.#prng.chance(double)) this.#stray(pipe, frame);
    if (reorder === 0 || !this.#prng.chance(reorder)) return false;
    this.#stray(pipe, frame);
    return true;
  }

  /** Delivers a frame outside the queue, unless the link is blocked at its arrival time. */
  #stray(pipe: Pipe, frame: Uint8Array): void {
    this.framesStrayed++;
    const { fromLife, toLife } = pipe;
    const at = this.#schedule.now + Math.floor(this.#delay(pipe)) + this.#prng.below(STRAY_MAX_US);
    this.#schedule.at(at, () => {
      if (pipe.blocked === 0) this.#deliver(pipe, fromLife, toLife, frame);
    });
  }

  #damage(frame: Uint8Array, pipe: Pipe): Uint8Array {
    const damaged = frame.slice();
    const flips = this.#prng.between(1, 3);
    for (let i = 0; i < flips; i++) {
      const at = this.#prng.below(damaged.length);
      damaged[at] = damaged[at]! ^ (1 << this.#prng.below(8));
    }
    this.framesCorrupted++;
    this.#trace.add(this.#schedule.now, EVENT.frameCorrupted, pipe.from, pipe.to, flips);
    this.#trace.say(
      this.#schedule.now,
      () => `${this.#name(pipe)} a frame of ${frame.length} bytes is damaged`,
    );
    return damaged;
  }

  #delay(pipe: Pipe): Micros {
    const profile = this.#profile;
    let delay = profile.delayMinUs - profile.delayMeanUs * Math.log(1 - this.#prng.unit());
    if (profile.tailShare > 0 && !this.#healed && this.#prng.chance(profile.tailShare))
      delay += this.#prng.below(profile.delayTailUs);
    return Math.min(delay * pipe.slowFactor + pipe.trouble.delayUs, DELAY_MAX_US);
  }

  #arm(pipe: Pipe): void {
    if (pipe.blocked > 0 || pipe.head >= pipe.queue.length) return;
    const at = Math.max(pipe.queue[pipe.head]!.at, this.#schedule.now);
    if (pipe.pumpAt <= at) return;
    pipe.pumpAt = at;
    this.#schedule.at(at, pipe.pump);
  }

  /** Delivers the first frame if it is due. */
  #pump(pipe: Pipe): void {
    // Ignore a stale event that was scheduled for a connection that has since broken.
    if (this.#schedule.now < pipe.pumpAt) return;
    pipe.pumpAt = Number.POSITIVE_INFINITY;
    if (pipe.blocked > 0 || pipe.head >= pipe.queue.length) return;
    const first = pipe.queue[pipe.head]!;
    if (first.at <= this.#schedule.now) {
      pipe.head++;
      if (pipe.head === pipe.queue.length) pipe.clear();
      this.#deliver(pipe, pipe.fromLife, pipe.toLife, first.frame);
    }
    this.#arm(pipe);
  }

  /** Delivers a frame, unless the receiver has restarted or a later process of the sender has connected. */
  #deliver(pipe: Pipe, fromLife: number, toLife: number, frame: Uint8Array): void {
    const { from, to } = pipe;
    if (this.#lives[to] !== toLife || fromLife < pipe.fromLife) return;
    this.#trace.events++;
    this.#trace.add(
      this.#schedule.now,
      EVENT.frame,
      to,
      frame.length > 8 ? readU32(frame, 4) : 0,
      frame.length,
    );
    this.#trace.say(
      this.#schedule.now,
      () => `${this.#ids[from]}→${this.#ids[to]} frame of ${frame.length} bytes`,
    );
    this.#host.input(to, (handler) => handler.frame(this.#ids[from]!, frame));
  }

  /**
   * After a network partition heals, delivers the held frames after a retransmission delay, and redials if
   * needed.
   */
  #resume(pipe: Pipe): void {
    if (pipe.head < pipe.queue.length && pipe.pumpAt === Number.POSITIVE_INFINITY) {
      let at = this.#schedule.now + this.#prng.between(1000, 200_000);
      const held: Queued[] = [];
      for (let i = pipe.head; i < pipe.queue.length; i++) {
        at = Math.max(at, pipe.queue[i]!.at);
        held.push({ frame: pipe.queue[i]!.frame, at });
      }
      pipe.queue = held;
      pipe.head = 0;
      pipe.lastAt = at;
      this.#arm(pipe);
    }
    if (!pipe.up && pipe.wanted && this.#alive[pipe.from] && pipe.from !== pipe.to) this.#dial(pipe, 0);
  }

  /** Caps the remaining delay of frames that a slow link was holding. */
  #hasten(pipe: Pipe): void {
    const soon = this.#schedule.now + 200_000;
    if (pipe.lastAt <= soon) return;
    pipe.queue = pipe.queue.slice(pipe.head).map(({ frame, at }) => ({ frame, at: Math.min(at, soon) }));
    pipe.head = 0;
    pipe.lastAt = soon;
    this.#arm(pipe);
  }

  /** Drops the tail of the queue. The first few frames still arrive, possibly very late. */
  #spill(pipe: Pipe): void {
    if (pipe.blocked === 0) {
      const { fromLife, toLife } = pipe;
      const kept = this.#prng.below(pipe.queue.length - pipe.head + 1);
      for (let i = pipe.head; i < pipe.head + kept; i++) {
        const { frame, at } = pipe.queue[i]!;
        this.#schedule.at(at, () => this.#deliver(pipe, fromLife, toLife, frame));
      }
    }
    pipe.clear();
  }

  #break(pipe: Pipe, reason: string): void {
    if (!pipe.up) return;
    pipe.up = false;
    pipe.deaf = false;
    this.#spill(pipe);
    const life = this.#lives[pipe.from]!;
    this.#schedule.after(0, () => {
      if (this.#lives[pipe.from] !== life || !pipe.wanted) return;
      this.#trace.add(this.#schedule.now, EVENT.pipeDown, pipe.from, pipe.to, 0);
      this.#trace.say(this.#schedule.now, () => `${this.#name(pipe)} connection down: ${reason}`);
      this.#host.input(pipe.from, (handler) => handler.peerDown(this.#ids[pipe.to]!, reason));
      this.#dial(pipe, this.#prng.between(1000, 50_000));
    });
  }

  /** Dials until the connection succeeds, which takes a round trip with neither direction blocked. */
  #dial(pipe: Pipe, wait: Micros): void {
    if (pipe.dialing) return;
    pipe.dialing = true;
    const life = this.#lives[pipe.from]!;
    const attempt = (): void => {
      if (this.#lives[pipe.from] !== life) {
        pipe.dialing = false;
        // If a newer process skipped its dial because this one was pending, dial for it.
        if (this.#alive[pipe.from] && !pipe.up && pipe.wanted) this.#dial(pipe, 0);
        return;
      }
      if (!pipe.wanted) {
        pipe.dialing = false;
        return;
      }
      const back = this.#pipes[pipe.to]![pipe.from]!;
      const isStranger = this.#known[pipe.to]?.has(this.#ids[pipe.from]!) === false;
      const cut = isStranger || pipe.refused || pipe.blocked > 0 || back.blocked > 0;
      if (cut || !this.#alive[pipe.to] || !this.#host.reachable(pipe.to)) {
        this.#schedule.after(this.#prng.between(20_000, 120_000), attempt);
        return;
      }
      pipe.dialing = false;
      this.#open(pipe);
    };
    this.#schedule.after(wait + 2 * this.#delay(pipe), attempt);
  }

  #open(pipe: Pipe): void {
    pipe.up = true;
    pipe.deaf = false;
    pipe.fromLife = this.#lives[pipe.from]!;
    pipe.toLife = this.#lives[pipe.to]!;
    pipe.lastAt = this.#schedule.now;
    this.#trace.add(this.#schedule.now, EVENT.pipeUp, pipe.from, pipe.to, 0);
    this.#trace.say(this.#schedule.now, () => `${this.#name(pipe)} connection up`);
    this.#host.input(pipe.from, (handler) => handler.peerUp(this.#ids[pipe.to]!));
  }

  #name(pipe: Pipe): string {
    return `${this.#ids[pipe.from]}→${this.#ids[pipe.to]}`;
  }
}

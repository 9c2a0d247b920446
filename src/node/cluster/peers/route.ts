/** The path that this node's frames take to one peer, and the decision to change it. `detours.ts` sends the frames. */

import type { NodeId } from '../../../ports/transport.ts';
import type { NodeLimits } from '../../api/options.ts';
import { PeerProcess } from './peer-process.ts';
import type { ProbeRound } from './probe-round.ts';
import { SentFrames } from './sent-frames.ts';

/** The number of successive rounds in which a path must be clearly slower than another before the node leaves it. */
const roundsToLeave = 2;
/** The number of rounds in which the direct path must be as good before the node leaves a working detour. A lossy link can pass a few rounds. */
const roundsToReturn = 15;
/** If the direct path fails again within this time, in ms, the rounds to return double. A link of low bandwidth looks healthy while it is idle. */
const relapseMs = 60_000;
const relapsesMax = 5;
/** Echoes queue behind bulk data, and would do so on any path. The node leaves a path that carries such data only after this number of rounds. */
const roundsToLeaveInBulk = 20;
/** The lowest rate that is expected of a healthy path: 4 MiB/s. */
const bytesPerMs = 4096;

export interface Detour {
  readonly via: NodeId;
  /** The process of the peer that has echoed. No other accepts the frames. */
  readonly bootId: number;
}

export class Route {
  readonly peer: NodeId;
  readonly process: PeerProcess = new PeerProcess();
  readonly sent: SentFrames = new SentFrames();
  /** The process of the peer for which those were meant. */
  sentToBootId: number | undefined = undefined;
  /** The protocol version of the direct connection; 0 while that is closed. */
  directVersion = 0;
  /** When the direct connection opened, or last echoed. All times are monotonic milliseconds. */
  directProvenAt = 0;
  /**
   * The direct connection opened during the detour, and has not echoed yet. The peer may have restarted meanwhile, so
   * the kept frames must not be resent on it: the new process would get frames that were meant for the earlier one.
   */
  isDirectUnproven = false;
  detour: Detour | undefined = undefined;
  round: ProbeRound | undefined = undefined;
  /** The process that sent the latest echo, and the protocol version that both ends speak. */
  echo: { readonly bootId: number; readonly version: number } | undefined = undefined;
  /** The node doubts the current path. */
  isSuspected = false;
  /** Until then, the peer counts as reachable even if it is not live: it has echoed, or its route has just changed. */
  searchUntil = 0;
  /** No round begins earlier. */
  probeAt: number;
  readonly #limits: NodeLimits;
  /** The successive rounds that preferred another path, and those that changed nothing. */
  #roundsAgainst = 0;
  #roundsIdle = 0;
  /** Until when the recent frames would occupy a path of the lowest rate. */
  #occupiedUntil = 0;
  /** The bytes of the frames in both directions since the last tick. */
  #bytes = 0;
  #isInBulk = false;
  #rotateAt = 0;
  /** When the route last returned to the direct path, and how often that has then failed again. */
  #returnedAt: number = Number.NEGATIVE_INFINITY;
  #relapses = 0;

  constructor(peer: NodeId, limits: NodeLimits, now: number) {
    this.peer = peer;
    this.#limits = limits;
    // The first connection usually opens before that.
    this.probeAt = now + limits.silenceMaxMs / 2;
  }

  /** The next hop: the peer itself, an intermediate node, or undefined if there is no path. */
  get hop(): NodeId | undefined {
    return this.detour?.via ?? (this.directVersion > 0 ? this.peer : undefined);
  }

  /**
   * Handles a new direct connection. A round in progress is discarded: it sent no probe on this connection, and would
   * take the missing echo as proof that the direct path is slow.
   */
  directOpened(version: number, now: number): void {
    this.directVersion = version;
    this.isDirectUnproven = this.detour !== undefined;
    this.directProvenAt = this.probeAt = now;
    // The peer is live once it has been heard, a round trip later.
    this.searchUntil = now + this.#limits.silenceMaxMs / 2;
    this.round = undefined;
    this.#roundsAgainst = 0;
  }

  isRoundDue(now: number): boolean {
    return this.round === undefined && now >= this.probeAt && (this.isSuspected || this.hop !== this.peer);
  }

  /** Shortens the pause of a route without a path. A direct connection that is about to open still comes first. */
  probeSoon(now: number): void {
    if (this.hop === undefined)
      this.probeAt = Math.min(this.probeAt, now + this.#limits.heartbeatIntervalMs / 2);
  }

  /** Bulk data is not copied: that would cost time, and such a path is left only if it fails for seconds. */
  recordSent(frame: Uint8Array): void {
    this.#bytes += frame.length;
    if (this.#isInBulk) this.sent.skip();
    else this.sent.add(frame);
  }

  recordReceived(frame: Uint8Array): void {
    this.#bytes += frame.length;
  }

  tick(now: number): void {
    const { heartbeatIntervalMs, silenceMaxMs } = this.#limits;
    const until = Math.max(this.#occupiedUntil, now) + this.#bytes / bytesPerMs;
    this.#occupiedUntil = Math.min(until, now + silenceMaxMs);
    this.#isInBulk = this.#occupiedUntil - now > heartbeatIntervalMs / 4;
    this.#bytes = 0;
    // Do not discard old frames while rounds prefer a detour to the direct path. They may still be stuck on that path,
    // and the change to the detour must send them again.
    if (now < this.#rotateAt || (this.#roundsAgainst > 0 && this.detour === undefined)) return;
    this.#rotateAt = now + silenceMaxMs;
    this.sent.rotate();
  }

  begin(round: ProbeRound): void {
    if (round.startedAt - this.probeAt > this.#limits.silenceMaxMs) this.#roundsIdle = 0;
    this.round = round;
    this.isSuspected = false;
  }

  /** Ends a round, and schedules the next. Returns the hop that the route should change to, if any. */
  end({ echoed }: ProbeRound, now: number): NodeId | undefined {
    const { hop, peer } = this;
    const isWorking = hop !== undefined && echoed.includes(hop);
    const best =
      echoed.includes(peer) && this.directVersion > 0
        ? peer
        : isWorking
          ? hop
          : echoed.find((id) => id !== peer);
    const isAgainst = best !== undefined && best !== hop;
    this.round = undefined;
    if (best === undefined && hop === undefined) this.searchUntil = 0;
    this.#roundsAgainst = isAgainst ? this.#roundsAgainst + 1 : 0;
    this.#roundsIdle = isAgainst ? 0 : this.#roundsIdle + 1;
    this.isSuspected = isAgainst;
    this.probeAt = now + this.#pauseMs(isWorking);
    if (!isAgainst) return undefined;
    const roundsToPrefer = isWorking ? roundsToReturn * 2 ** this.#relapses : roundsToLeave;
    const needed = Math.max(roundsToPrefer, this.#isInBulk ? roundsToLeaveInBulk : 0);
    if (hop !== undefined && this.#roundsAgainst < needed) return undefined;
    this.#roundsAgainst = 0;
    if (best === peer) this.#returnedAt = now;
    else if (hop === peer)
      this.#relapses = now - this.#returnedAt < relapseMs ? Math.min(this.#relapses + 1, relapsesMax) : 0;
    return best;
  }

  /** Returns the time until the next round. It grows while rounds change nothing. */
  #pauseMs(isWorking: boolean): number {
    const { heartbeatIntervalMs, silenceMaxMs } = this.#limits;
    if (isWorking && this.detour !== undefined) return heartbeatIntervalMs;
    // A peer without a path probes too, and its probes start a round here at once.
    const pauseMsMax = this.hop === undefined ? 4 * silenceMaxMs : silenceMaxMs / 2;
    return Math.min(pauseMsMax, (heartbeatIntervalMs / 4) * 2 ** Math.min(this.#roundsIdle, 16));
  }
}

/**
 * Decides by majority whether the local wall clock is wrong.
 *
 * One member of every other machine is compared (`peer-clock.ts`). Doubting the local clock takes a
 * majority of the live peers. Confirming it takes a majority of all peers, so that an isolated node does
 * nothing irreversible based on its own clock alone.
 *
 * A member that was added during this run does not count until it answers, so that a join cannot affect the
 * result.
 *
 * A site of three or more members judges clocks within itself, so that wrong clocks in one site do not stop another. It
 * confirms none that a reachable site contradicts.
 */

import { PEERS_PER_ROUND } from '../../../membership/times.ts';
import type { Log } from '../../../ports/log.ts';
import type { NodeLimits } from '../../api/options.ts';
import type { PeerClock } from './peer-clock.ts';

/** A clock sample stays valid for this many milliseconds, or for ... */
const clockKnownForMs = 10_000;
/** ... this many ping cycles through all members, if that is longer, as in a large cluster. */
const clockKnownForCycles = 3;

/** A larger change of the wall clock relative to the monotonic clock counts as a step. Milliseconds. */
const stepMs = 50;

/** The parts of a `Link` that the vote needs. */
interface ClockPeer {
  readonly live: boolean;
  readonly isNewMember: boolean;
  readonly clock: PeerClock;
  readonly member?: { readonly site?: string };
}

export class ClockMajority {
  readonly #limits: NodeLimits;
  readonly #log: Log;
  #knownForMs = clockKnownForMs;
  /** Wall clock minus monotonic clock when `isSelfSkewed` was last decided. */
  #baseMs = 0;
  #decidedAt = 0;
  /**
   * True if most live peers' clocks differed from ours by more than the limit, as of the last heartbeat reply
   * or local clock step.
   */
  isSelfSkewed = false;
  /** True if most live peers of all sites contradict our clock. Without sites it equals `isSelfSkewed`. */
  isOutvoted = false;
  /** This node's site, if it is large enough to judge clocks by itself. */
  votingSite: string | undefined = undefined;

  constructor(limits: NodeLimits, log: Log) {
    this.#limits = limits;
    this.#log = log;
  }

  /** Sets the number of other members. */
  setPeerCount(others: number): void {
    const cycleMs = (this.#limits.heartbeatIntervalMs * (others + 1)) / PEERS_PER_ROUND;
    this.#knownForMs = Math.max(clockKnownForMs, clockKnownForCycles * cycleMs);
  }

  /**
   * Returns true if `isSelfSkewed` must be decided again, because the wall clock stepped or the contradicting
   * peers stopped answering.
   */
  isOutdated(now: number, wall: number): boolean {
    if (this.isSelfSkewed && now - this.#decidedAt > this.#knownForMs) return true;
    return Math.abs(wall - now - this.#baseMs) > stepMs;
  }

  /** Decides whether most live peers contradict the local clock, which reads `wall`. */
  decide(all: Iterable<ClockPeer>, now: number, wall: number): void {
    this.#baseMs = wall - now;
    this.#decidedAt = now;
    const live = [...all].filter(({ live: isLive, isNewMember }) => isLive && !isNewMember);
    const skewed = live.filter((peer) => this.#isSkewed(peer, now, wall));
    const disagreeing = skewed.filter((peer) => this.#isVoter(peer));
    const offsetMs = Math.round(disagreeing.at(-1)?.clock.offsetMs(now, wall) ?? 0);
    const isSelfSkewed = disagreeing.length * 2 > live.filter((peer) => this.#isVoter(peer)).length;
    this.isOutvoted = skewed.length * 2 > live.length;
    if (isSelfSkewed === this.isSelfSkewed) return;
    this.isSelfSkewed = isSelfSkewed;
    const meaning = 'most peers disagree with the clock of this node: it rejects writes until they agree';
    if (isSelfSkewed) this.#log.write('alarm', 'clock-skew-detected', { meaning, offsetMs });
    else this.#log.write('info', 'clock-skew-cleared', {});
  }

  /**
   * Returns true if most other members' clocks currently agree with ours. Unlike `isSelfSkewed`, this needs
   * positive evidence, and it reflects a clock step immediately. Check it before an action that a wrong clock
   * would make irreversible. A single node trusts its own clock.
   */
  isConfirmed(all: Iterable<ClockPeer>, now: number, wall: number): boolean {
    let voters = 0;
    let agreeing = 0;
    /** For each other site, its live members that contradict our clock, minus those that do not. */
    let margins: Map<string | undefined, number> | undefined;
    for (const peer of all) {
      if (peer.isNewMember) continue;
      if (!this.#isVoter(peer)) {
        const { live, member } = peer;
        margins ??= new Map();
        if (live)
          margins.set(
            member?.site,
            (margins.get(member?.site) ?? 0) + (this.#isSkewed(peer, now, wall) ? 1 : -1),
          );
        continue;
      }
      voters++;
      if (!this.#isKnown(peer, now)) continue;
      if (peer.clock.isCertainlyInSync(this.#limits.clockOffsetMaxMs, now, wall)) agreeing++;
    }
    if (margins !== undefined && Math.max(...margins.values()) > 0) return false;
    return voters === 0 || agreeing * 2 > voters;
  }

  /** Returns a member's clock minus ours in milliseconds, or null if the sample is too old. */
  offsetOf(peer: ClockPeer, now: number, wall: number): number | null {
    return this.#isKnown(peer, now) ? peer.clock.offsetMs(now, wall) : null;
  }

  #isVoter({ member }: ClockPeer): boolean {
    return this.votingSite === undefined || member?.site === this.votingSite;
  }

  /** A sample counts against our clock only if the offset exceeds the limit despite its uncertainty. */
  #isSkewed({ clock }: ClockPeer, now: number, wall: number): boolean {
    return clock.isCertainlySkewed(this.#limits.clockOffsetMaxMs, now, wall);
  }

  #isKnown({ clock }: ClockPeer, now: number): boolean {
    return now - clock.knownAt <= this.#knownForMs;
  }
}

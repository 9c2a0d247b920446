/**
 * Decides by majority whether the local wall clock is wrong.
 *
 * Every member that answers heartbeats is a witness (`peer-clock.ts`). Doubting the local clock takes a
 * majority of the live peers. Confirming it takes a majority of all peers, so that an isolated node does
 * nothing irreversible based on its own clock alone.
 *
 * A member that was added during this run is not a witness until it answers, so that a join cannot affect the
 * result.
 */

import { PEERS_PER_ROUND } from '../../membership/times.ts';
import type { Log } from '../../ports/log.ts';
import type { NodeLimits } from '../api/options.ts';
import type { PeerClock } from './peer-clock.ts';

/** A clock sample stays valid for this many milliseconds, or for ... */
const clockKnownForMs = 10_000;
/** ... this many ping cycles through all members, if that is longer, as in a large cluster. */
const clockKnownForCycles = 3;

/** A larger change of the wall clock relative to the monotonic clock counts as a step. Milliseconds. */
const stepMs = 50;

/** The parts of a `Link` that the vote needs. */
interface Witness {
  readonly live: boolean;
  readonly isNewMember: boolean;
  readonly clock: PeerClock;
}

export class ClockMajority {
  readonly #limits: NodeLimits;
  readonly #log: Log;
  #knownForMs = clockKnownForMs;
  /** Wall clock minus monotonic clock when `doubted` was last decided. */
  #baseMs = 0;
  #decidedAt = 0;
  /**
   * True if most live peers' clocks differed from ours by more than the limit, as of the last heartbeat reply
   * or local clock step.
   */
  doubted = false;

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
   * Returns true if `doubted` must be decided again, because the wall clock stepped or the contradicting
   * peers stopped answering.
   */
  isOutdated(now: number, wall: number): boolean {
    if (this.doubted && now - this.#decidedAt > this.#knownForMs) return true;
    return Math.abs(wall - now - this.#baseMs) > stepMs;
  }

  /** Decides whether most live peers contradict the local clock, which reads `wall`. */
  decide(all: Iterable<Witness>, now: number, wall: number): void {
    this.#baseMs = wall - now;
    this.#decidedAt = now;
    let live = 0;
    let disagreeing = 0;
    let offsetMs = 0;
    for (const { live: isLive, isNewMember, clock } of all) {
      if (!isLive || isNewMember) continue;
      live++;
      // A sample counts against our clock only if the offset exceeds the limit despite its uncertainty.
      if (!clock.isCertainlySkewed(this.#limits.clockOffsetMaxMs, now, wall)) continue;
      disagreeing++;
      offsetMs = Math.round(clock.offsetMs(now, wall));
    }
    const doubted = disagreeing * 2 > live;
    if (doubted === this.doubted) return;
    this.doubted = doubted;
    const meaning = 'most peers disagree with the clock of this node: it rejects writes until they agree';
    if (doubted) this.#log.write('alarm', 'clock-skew-detected', { meaning, offsetMs });
    else this.#log.write('info', 'clock-skew-cleared', {});
  }

  /**
   * Returns true if most other members' clocks currently agree with ours. Unlike `doubted`, this needs
   * positive evidence, and it reflects a clock step immediately. Check it before an action that a wrong clock
   * would make irreversible. A single node trusts its own clock.
   */
  isConfirmed(all: Iterable<Witness>, now: number, wall: number): boolean {
    let witnesses = 0;
    let agreeing = 0;
    for (const witness of all) {
      if (witness.isNewMember) continue;
      witnesses++;
      if (!this.#isKnown(witness, now)) continue;
      if (witness.clock.isCertainlyInSync(this.#limits.clockOffsetMaxMs, now, wall)) agreeing++;
    }
    return witnesses === 0 || agreeing * 2 > witnesses;
  }

  /** Returns a member's clock minus ours in milliseconds, or null if the sample is too old. */
  offsetOf(witness: Witness, now: number, wall: number): number | null {
    return this.#isKnown(witness, now) ? witness.clock.offsetMs(now, wall) : null;
  }

  #isKnown({ clock }: Witness, now: number): boolean {
    return now - clock.knownAt <= this.#knownForMs;
  }
}

/**
 * The failure detector's timing, derived from two settings: the gossip interval, and the silence after which
 * requests avoid a peer. With the defaults:
 *
 *   0 ms      a node goes silent
 *   ~100      a ping to it goes unanswered (every node pings two peers per round)
 *   ~600      `probeAfterMs` has passed: it is pinged again
 *   ~800      it is probed through three other members
 *   ~1,000    requests avoid it (`avoidAfterMs`, `silenceMaxMs`)
 *   ~1,300    after `suspectAfterMs` of failed probes it is suspect; that spreads in about a second
 *   ~4,000    after `suspicionMs` without a refutation it is down; 100 nodes know half a second later
 */

import type { PhiOptions } from './phi.ts';

export interface MembershipTimes {
  /** The gossip round: a node increments its counter and pings some peers. */
  readonly intervalMs: number;
  /** How often probed and suspect members are reviewed. */
  readonly reviewMs: number;
  /** A ping unanswered for this long starts a probe. */
  readonly probeAfterMs: number;
  /** Interval between direct probes, and the delay before indirect ones. */
  readonly probeIntervalMs: number;
  /** Interval between requests for indirect probes. */
  readonly requestIntervalMs: number;
  /** Requests avoid a peer that has left a ping unanswered for this long... */
  readonly avoidAfterMs: number;
  /** ...and has sent nothing for this long. */
  readonly silenceMaxMs: number;
  /**
   * Requests also avoid a peer that sends, but answers no ping for this long: the link has failed in one
   * direction.
   */
  readonly oneWayAfterMs: number;
  /** A member is suspect after probes have failed for this long. */
  readonly suspectAfterMs: number;
  /** A suspect member is down if no member hears it within this time. */
  readonly suspicionMs: number;
  /** A rumor that a member is down is accepted only after this much silence. */
  readonly rumorSilenceMs: number;
  /** A tick delayed by more than this counts as a local pause. */
  readonly lateMs: number;
}

/**
 * @param intervalMs `heartbeatIntervalMs`.
 * @param silenceMaxMs how long a peer may be silent before requests avoid it, at least two intervals.
 */
export function membershipTimes(intervalMs: number, silenceMaxMs: number): MembershipTimes {
  return {
    intervalMs,
    reviewMs: intervalMs / 4,
    probeAfterMs: silenceMaxMs / 2,
    probeIntervalMs: intervalMs,
    requestIntervalMs: silenceMaxMs * 0.5,
    avoidAfterMs: Math.max(intervalMs, silenceMaxMs - intervalMs),
    silenceMaxMs,
    oneWayAfterMs: silenceMaxMs * 1.5,
    suspectAfterMs: silenceMaxMs * 0.7,
    suspicionMs: silenceMaxMs * 2.5,
    rumorSilenceMs: silenceMaxMs * 1.5,
    lateMs: intervalMs / 2,
  };
}

/** Peers pinged per round, regardless of cluster size. */
export const PEERS_PER_ROUND = 2;
/** Number of members asked for an indirect probe. */
export const PROBERS = 3;
/** Entries of other members per message when many updates are pending, as after a mass failure. */
export const ENTRIES_MAX = 8;
/** Entries of other members per message otherwise. */
export const ENTRIES_USUAL = 3;
/** The phi at which silence starts a probe even without an unanswered ping: one in 10^8. */
export const PHI_SUSPECT = 8;
/** Intervals sampled per member. */
const PHI_WINDOW = 64;

/**
 * Returns the detector's options. In a large cluster, signs of life are mostly indirect, rarer and less
 * regular. With regular arrivals, phi reaches `PHI_SUSPECT` at `avoidAfterMs` past the usual interval.
 *
 * @param size number of members, including this node
 */
export function phiOptions(times: MembershipTimes, size: number): PhiOptions {
  const signsPerRound = 2 * PEERS_PER_ROUND * (ENTRIES_USUAL + 1);
  const rounds = Math.max(1, (size - 1) / signsPerRound);
  const intervalMs = times.intervalMs * rounds;
  const deviationMinMs = Math.max(times.avoidAfterMs / 5.2, (intervalMs - times.intervalMs) / 2);
  return { intervalMs, deviationMinMs, window: PHI_WINDOW };
}

/** Anti-entropy counters since startup, and the statistics and status derived from them. */

import type { RepairStats } from '../../api/repair.ts';
import type { RepairStatus } from '../../api/status.ts';
import type { Descents } from './descent.ts';
import type { PartitionOutcome, RowTraffic } from './outcome.ts';
import type { PeerRepairState } from './peer-state.ts';

/** The window over which the time share is measured, in milliseconds. */
const shareWindowMs = 10_000;

/** The inputs of the statistics other than the counters. */
export interface RepairSources {
  readonly peerStates: readonly PeerRepairState[];
  /** Work done as a responder. */
  readonly responder: RowTraffic;
  /** Bytes of all messages. */
  readonly bytes: number;
  readonly rows: { readonly rowsRead: number; readonly spentMs: number };
  /** Sessions in progress. */
  readonly sessions: number;
}

export class RepairCounters {
  #rowsSent = 0;
  #rowsTaken = 0;
  #rowsDropped = 0;
  #rowBytes = 0;
  /** The window's start time, and the total time spent by then. */
  #windowAt = 0;
  #windowSpentMs = 0;
  /** Sessions that ended with an error. */
  failures = 0;
  /** Recent share of time spent on anti-entropy, 0 to 1. */
  share = 0;
  readonly descents: Descents;

  constructor(descents: Descents) {
    this.descents = descents;
  }

  /** Counts one partition's result from a finished session. */
  count(outcome: PartitionOutcome): void {
    this.#rowsSent += outcome.rowsSent;
    this.#rowsTaken += outcome.rowsTaken;
    this.#rowsDropped += outcome.rowsDropped;
    this.#rowBytes += outcome.rowBytesSent + outcome.rowBytesTaken;
  }

  /** Updates `share`. `spentMs` is the total time spent since startup. */
  updateShare(now: number, spentMs: number): void {
    if (now - this.#windowAt < shareWindowMs) return;
    this.share = (spentMs - this.#windowSpentMs) / (now - this.#windowAt);
    this.#windowAt = now;
    this.#windowSpentMs = spentMs;
  }

  stats({ peerStates, responder, bytes, rows, sessions }: RepairSources): RepairStats {
    const rowBytes = this.#rowBytes + responder.rowBytesSent + responder.rowBytesTaken;
    return {
      repairRowsSent: this.#rowsSent + responder.rowsSent,
      repairRowsTaken: this.#rowsTaken + responder.rowsTaken,
      repairRowsDropped: this.#rowsDropped + responder.rowsDropped,
      repairRowBytes: rowBytes,
      repairMetadataBytes: Math.max(0, bytes - rowBytes),
      repairRowsRead: rows.rowsRead,
      repairRounds: peerStates.reduce((sum, { rounds }) => sum + rounds, 0),
      repairRoundMs: peerStates.reduce((most, { roundTookMs }) => Math.max(most, roundTookMs), 0),
      repairFailures: this.failures,
      repairSessions: sessions,
      repairTimeMs: rows.spentMs,
    };
  }
}

export function repairStatus(
  peerStates: readonly PeerRepairState[],
  stats: RepairStats,
  counters: RepairCounters,
  now: number,
): RepairStatus {
  let comparisons = 0;
  let equal = 0;
  let differing = 0;
  let roundAgeMs: number | null = 0;
  let progress = 1;
  for (const state of peerStates) {
    const counts = state.counts();
    comparisons += state.shared.length;
    equal += counts.equal;
    differing += counts.differing;
    if (state.initiated.length === 0) continue;
    progress = Math.min(progress, state.progress);
    // Measured from the round's start, since it covers everything written before then.
    if (state.roundBeganAt === Number.NEGATIVE_INFINITY) roundAgeMs = null;
    else if (roundAgeMs !== null) roundAgeMs = Math.max(roundAgeMs, now - state.roundBeganAt);
  }
  const running = stats.repairSessions > 0;
  return {
    running,
    comparisons,
    equal,
    differing,
    unknown: comparisons - equal - differing,
    roundAgeMs,
    progress: running ? progress : 0,
    rowsSent: stats.repairRowsSent,
    rowsTaken: stats.repairRowsTaken,
    timeShare: counters.share,
    descents: counters.descents.status(now),
  };
}

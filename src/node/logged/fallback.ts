/**
 * How a request leaves the log when its group has no majority. `origin/outages.ts` gathers the evidence and asks. The rule
 * itself is in `requests/path-choice.ts`. This is unrelated to a *fallback node*, which stands in for a replica.
 */

import type { UpdateDone } from '../api/api.ts';
import type { ReadOptions } from '../api/large-values.ts';
import type { Operation } from '../execution/operation.ts';
import type { Path } from '../execution/transactions/transaction.ts';

/** The way out of the log. `requests/path-choice.ts` implements it. */
export interface Fallback {
  /** Decides what a request does while its group may lack a majority. */
  decide(request: RequestClass, evidence: Evidence): Decision;
  /** Runs an admitted request on plain quorums. */
  run(operation: Operation, options: ReadOptions, deadline: number, path: Path, done: UpdateDone): void;
}

/**
 * - `plain`: a read of one key, or a SET, that may fall back to leaderless quorums. It does not depend on what another request wrote,
 *   so it leaves as soon as too few replicas are reachable.
 * - `dependent`: any other request that may leave the log, such as INCR, DEL or a script. Outside the log an update can be lost, so
 *   the request leaves only once the failure detector has marked too many replicas down.
 * - `log-only`: a request that may never leave the log, such as a linearizable one. It waits or fails.
 */
export type RequestClass = 'plain' | 'dependent' | 'log-only';

/** What an origin knows about the replicas that a request needs. *Enough* is a majority, or R or W if that is larger. */
export interface Evidence {
  /** It reaches enough of them, directly or through another node. */
  readonly reachesEnough: boolean;
  /** Too many are down for that, by the failure detector, which hears a member on any path. */
  readonly areTooManyDown: boolean;
  /** It reaches no other node of the cluster, and the request's R or W exceeds 1. Leaderless quorums would fail too. */
  readonly isCutOff: boolean;
  /**
   * No member has come or gone, and this process has not paused, for `limits.silenceMaxMs` or half the request's timeout, whichever is
   * shorter. Until then, a node may be restarting, or a network partition healing.
   */
  readonly isSettled: boolean;
}

export type Decision = 'wait' | 'leave' | 'fail';

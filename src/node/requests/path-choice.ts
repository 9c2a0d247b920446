/**
 * The one rule for leaving the log. It implements P6, P7 and P13 of docs/concepts/guarantees.md.
 *
 * A request that leaves the log runs on plain quorums, in another site, or split by slot. It is then not ordered with the
 * requests that stay, so an increment can be lost or half of a transaction seen. That is the price of availability when a
 * majority is gone, and is never paid for less. No timeout is among the inputs: slowness, overload, an election, a loan and
 * a long command all leave a majority reachable, and the request waits until its deadline.
 */

/**
 * - `plain`: a read of one key, or a SET or DEL under a sloppy quorum. It does not depend on what another request wrote.
 * - `exact`: any other request whose policy lets it leave the log: an update, a transaction or a script.
 * - `logged`: a request that may never leave it, such as a linearizable one.
 */
export type RequestClass = 'plain' | 'exact' | 'logged';

/** What an origin knows about the replicas that a request needs. *Enough* is a majority, or R or W if that is larger. */
export interface Evidence {
  /** It reaches enough of them, directly or through another node. */
  readonly reachesEnough: boolean;
  /** Too many are down for that, by the failure detector, which hears a member on any path. */
  readonly areTooManyDown: boolean;
  /** It reaches no other member, and the policy needs more than one node. The request could not succeed elsewhere. */
  readonly isCutOff: boolean;
  /** No member has come or gone for a second. Until then, a node may be restarting, or a network partition healing. */
  readonly isSettled: boolean;
}

export type Decision = 'wait' | 'leave' | 'fail';

export function decideFallback(request: RequestClass, evidence: Evidence): Decision {
  const { reachesEnough, areTooManyDown, isCutOff, isSettled } = evidence;
  if (reachesEnough) return 'wait';
  if (request === 'plain') return 'leave';
  if (!isSettled) return 'wait';
  if (request === 'logged' || isCutOff) return 'fail';
  return areTooManyDown ? 'leave' : 'wait';
}

/**
 * The state that a node's components share, with helpers for clock checks and common errors. `Node` creates
 * one context and passes it to every component and request, so nothing is global.
 */

import type { ErrorCode } from '../../base/errors.ts';
import { CodedError } from '../../base/errors.ts';
import type { HlcReading } from '../../causality/hlc.ts';
import type { Log } from '../../ports/log.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { HedgeBudget } from '../../quorum/hedge.ts';
import type { PlanCache } from '../../quorum/plan.ts';
import type { PartitionReadiness } from '../../replica/partition-readiness.ts';
import type { Replica } from '../../replica/replica.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row, Timestamp, TimestampParts } from '../../rows/row.ts';
import { rowTime, rowTimestamp, timestampTime } from '../../rows/row.ts';
import { hasActor, isSiblingsRow, writesIn } from '../../rows/siblings.ts';
import type { Topology } from '../../topology/topology.ts';
import type { ListingRequests } from '../api/api.ts';
import type { NodeCounters } from '../api/counters.ts';
import type { CrossSlotMode, NodeLimits } from '../api/options.ts';
import type { Identity } from '../cluster/identity/identity.ts';
import type { PeerRecords } from '../cluster/identity/peer-records.ts';
import type { Links } from '../cluster/peers/links.ts';
import type { Sites } from '../cluster/sites/sites.ts';
import type { Capacity } from '../execution/capacity/capacity.ts';
import type { KeyAccesses } from '../execution/capacity/key-accesses.ts';
import type { Collections } from '../execution/collections/collections.ts';
import type { GroupsApi } from '../execution/operation.ts';
import type { ScriptRegistry } from '../execution/script-registry.ts';
import type { Hints } from '../execution/versions/hints.ts';
import type { SiblingComposer } from '../execution/versions/sibling-composer.ts';
import type { UnsafeUpdates } from '../leaderless/conflicts/unsafe-updates.ts';
import type { UnseenWrites } from '../leaderless/conflicts/unseen-writes.ts';
import type { InFlightRequests } from './in-flight-requests.ts';
import type { StepScheduler } from './step-scheduler.ts';
import type { Throttle } from './throttle.ts';

export interface NodeContext {
  readonly self: NodeId;
  /** The topology of the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
  /** N: the current length of a preference list, or of its longest part in one site. */
  readonly n: number;
  /** N as configured, which a small cluster does not reach. */
  readonly replicaCount: number;
  /** True if `topology` and `plans` are those of this node's site. See docs/internals/sites.md. */
  readonly isSiteLane: boolean;
  /** Set only in the site lane. */
  readonly sites: Sites | undefined;
  /** Reports that a site lacks a row with this timestamp time. Set only in a cluster with sites, and not in the site lane. */
  readonly missedAtSite: ((site: string, slot: number, time: number) => void) | undefined;
  /** The plans of this node's site, or of a cluster without sites. */
  readonly nearPlans: PlanCache;
  /** The round trip to the farthest site in milliseconds, if this lane's requests cross sites, and otherwise 0. */
  readonly interSiteRoundTripMs: number;
  /** It may change at run time.  */
  readonly crossSlot: CrossSlotMode;
  readonly limits: NodeLimits;
  readonly log: Log;
  readonly replica: Replica;
  readonly groups: GroupsApi;
  /** Rows held for unavailable members. */
  readonly hints: Hints;
  readonly identity: Identity;
  /** Tracks the partitions for which this node may serve reads. */
  readonly readiness: PartitionReadiness;
  /** What this node knows about its peers' stored data, to detect data loss. */
  readonly peerRecords: PeerRecords;
  readonly links: Links;
  readonly plans: PlanCache;
  readonly inFlight: InFlightRequests;
  readonly steps: StepScheduler;
  /** Large collections that this node coordinates. */
  readonly collections: Collections;
  /** Builds the rows of writes under the `siblings` policy. */
  readonly siblings: SiblingComposer;
  readonly scripts: ScriptRegistry;
  readonly listings: ListingRequests;
  /** Tracks updates that are unsafe under their key's policy. */
  readonly unsafeUpdates: UnsafeUpdates;
  readonly unseenWrites: UnseenWrites;
  readonly capacity: Capacity;
  readonly accesses: KeyAccesses;
  readonly hedgeBudget: HedgeBudget;
  readonly counters: NodeCounters;
  /** The budget for background work. */
  readonly throttle: Throttle;
  /** Monotonic milliseconds. */
  now(): number;
  /** Wall-clock milliseconds, for expiry and display. Compare timestamps with `timestampNow` instead. */
  wall(): number;
}

/**
 * Returns the current time on the timestamp scale, in milliseconds: the wall clock plus the cluster's
 * timestamp offset.
 */
export function timestampNow(context: Pick<NodeContext, 'wall' | 'identity'>): number {
  return context.wall() + context.identity.offset.ms;
}

/**
 * Returns how many milliseconds the clock is behind the timestamps that this node has used, or 0 if peers
 * would tolerate the difference.
 */
export function clockSetBackMs(context: NodeContext, now: number = timestampNow(context)): number {
  const { hlc, timestampUsed } = context.identity;
  const behindMs = Math.max(hlc.time, timestampUsed) - now;
  return behindMs > context.limits.clockOffsetMaxMs ? behindMs : 0;
}

/**
 * Issues this node's next timestamp.
 * @param action the past participle for "nothing was ..." in an error
 * @throws CodedError `clock-offset` if the clock disagrees with most peers, or was set back and the timestamp
 *   offset has not been raised yet; or the error of `Identity.next` if no counters are reserved
 */
export function nextTimestamp(
  context: NodeContext,
  action: 'written' | 'flushed' = 'written',
): TimestampParts {
  return context.identity.next(checkedTimestampNow(context, action), context.replica);
}

/** Returns the time for `Identity.next`. @throws CodedError as `nextTimestamp` */
export function checkedTimestampNow(context: NodeContext, action: 'written' | 'flushed'): number {
  const wall = context.wall();
  if (context.links.isClockSkewed(context.now(), wall)) throw clockSkewError(context, action);
  const now = wall + context.identity.offset.ms;
  const behindMs = clockSetBackMs(context, now);
  if (behindMs === 0) return now;
  const consequence = action === 'written' ? 'rejects writes' : 'flushes nothing';
  const message = `the clock of this node went back by about ${behindMs} ms and it ${consequence} until the cluster has adjusted its timestamps; nothing was ${action}; try again in a few seconds`;
  throw new CodedError('clock-offset', 'fail', message);
}

/** Returns true if a timestamp is ahead of the local clock by more than the tolerated offset. */
export function isTooFarAhead(
  context: NodeContext,
  timestamp: Timestamp,
  wall: number = context.wall(),
): boolean {
  return timestampTime(timestamp) > latestPlausibleTime(context, wall);
}

function latestPlausibleTime({ identity, limits }: NodeContext, wall: number): number {
  return wall + identity.offset.ms + limits.clockOffsetMaxMs;
}

/**
 * Returns true if a row would lose to one that was timestamped while this node's clock was ahead. Such a
 * write is really the later one, so it must not be acknowledged. This is possible only until the timestamp
 * offset has been raised and the writes then in flight have ended.
 */
export function losesToFuture(context: NodeContext, rowKey: RowKey, row: Row): boolean {
  const { identity, limits, replica } = context;
  // Fast path that avoids reading the clock: no local row is much newer than this one.
  if (identity.hlc.time <= rowTime(row) + limits.clockOffsetMaxMs) return false;
  const isJustRaised = context.now() - identity.offsetRaisedAt < limits.requestTimeoutMs;
  if (!isJustRaised && clockSetBackMs(context) === 0) return false;
  try {
    const current = replica.current(rowKey);
    const currentTime = current === undefined ? timestampTime(replica.flushes.of(rowKey)) : rowTime(current);
    return currentTime > rowTime(row) + limits.clockOffsetMaxMs;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return false;
  }
}

/** Advances the HLC past a remote reading. Returns false instead if that is too far ahead. */
export function observeTime(context: NodeContext, { time, logical }: HlcReading): boolean {
  const { hlc } = context.identity;
  if (time > hlc.time && time > latestPlausibleTime(context, context.wall())) return false;
  hlc.observe(time, logical);
  return true;
}

/** Advances the HLC past a remote timestamp, unless that is too far ahead. */
export function observeTimestamp(context: NodeContext, timestamp: Timestamp): void {
  // Most timestamps are behind the HLC, and need no reading of the clock.
  if (timestampTime(timestamp) < context.identity.hlc.time) return;
  if (isTooFarAhead(context, timestamp)) return;
  context.identity.observe(timestamp);
}

/**
 * Observes an intact row before it is stored: advances the HLC, and records which members wrote its siblings.
 */
export function observeRow(context: NodeContext, row: Row): void {
  if (rowTime(row) >= context.identity.hlc.time) observeTimestamp(context, rowTimestamp(row));
  if (!isSiblingsRow(row)) return;
  try {
    const { peerRecords } = context;
    if (hasActor(row, (actor) => peerRecords.isOfMember(actor))) peerRecords.wrote(writesIn(row));
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
  }
}

/**
 * Returns the code to send to a peer for a row that was not stored. If the disk filled up during a write
 * batch, the row may be stored anyway, so the peer must not treat that as a definite refusal.
 */
export function refusalCode(error: CodedError): ErrorCode {
  return error.code === 'storage-full' && error.outcome === 'unknown' ? 'storage-failed' : error.code;
}

/**
 * Returns the error for an unreachable quorum. `outcome`, not the message, says what happened to the data.
 * @param notReady the number of reachable replicas that may not answer, because they are starting or
 *   rebuilding
 */
export function quorumError(
  context: NodeContext,
  operation: 'read' | 'write',
  have: number,
  needed: number,
  outcome: 'fail' | 'unknown' | 'none',
  notReady = 0,
): CodedError {
  context.counters.failuresQuorum++;
  return new CodedError(
    'quorum-unreachable',
    outcome,
    quorumMessage(context, operation, have, needed, notReady),
  );
}

function quorumMessage(
  { topology }: NodeContext,
  operation: 'read' | 'write',
  have: number,
  needed: number,
  notReady = 0,
): string {
  let message = `only ${have} of ${topology.read.listLength} replicas of this key can `;
  if (notReady === 0) {
    message += `be reached and the ${operation} needs ${needed}`;
  } else {
    const [are, they] = notReady === 1 ? ['is', 'it is'] : ['are', 'they are'];
    message +=
      `answer and the ${operation} needs ${needed}; ${notReady} more ${are} reachable but not ready: ` +
      `${they} starting, or rebuilding after data loss`;
  }
  return message;
}

/**
 * Returns the error for a node whose clock disagrees with most peers.
 * @param action the past participle for "nothing was ...", such as `written`
 */
export function clockSkewError({ limits }: NodeContext, action: string): CodedError {
  const message = `the clock of this node differs from most others by more than ${limits.clockOffsetMaxMs} ms; nothing was ${action}; use another node`;
  return new CodedError('clock-offset', 'fail', message);
}

/** Returns the error for a request that timed out or was aborted by shutdown. */
export function deadlineError(
  context: NodeContext,
  operation: string,
  outcome: 'fail' | 'unknown' | 'none',
): CodedError {
  context.counters.failuresDeadline++;
  if (context.inFlight.closed) {
    return new CodedError('unavailable', outcome, `this node stopped before the ${operation} was done`);
  }
  return new CodedError('deadline-exceeded', outcome, `the ${operation} did not finish in time`);
}

/** Returns true if no other node holds rows of this cluster, or can return with some. */
export function isSoleMember({ topology }: NodeContext): boolean {
  return topology.members.length === 1 && topology.lost.length === 0;
}

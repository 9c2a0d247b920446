/**
 * The context: what the parts of a node share. One object, made by `Node`, handed to every flight, so
 * that a part says in its code what it touches, and nothing is global.
 */

import type { ErrorCode } from '../../base/errors.ts';
import { CodedError } from '../../base/errors.ts';
import type { HedgeBudget } from '../../coordinator/hedge.ts';
import type { PlanBook } from '../../coordinator/plan.ts';
import type { Log } from '../../ports/log.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { PartitionReadiness } from '../../replica/partition-readiness.ts';
import type { RedoRecords } from '../../replica/redo-records.ts';
import type { Replica } from '../../replica/replica.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row, Stamp } from '../../rows/row.ts';
import { rowStamp, rowTime, stampTime } from '../../rows/row.ts';
import { hasActor, isSiblingsRow, writesIn } from '../../rows/siblings.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeLimits } from '../api/options.ts';
import type { Links } from '../peers/links.ts';
import type { Collections } from './collections.ts';
import type { NodeCounters } from './counters.ts';
import type { Hints } from './hints.ts';
import type { Identity } from './identity.ts';
import type { Flights } from './in-flight-requests.ts';
import type { OpenFlushes } from './open-flushes.ts';
import type { PeerRecords } from './peer-records.ts';
import type { ScriptBook } from './script-registry.ts';
import type { SiblingComposer } from './sibling-composer.ts';
import type { Throttle } from './throttle.ts';
import type { UnsafeUpdates } from './unsafe-updates.ts';

export interface NodeContext {
  readonly self: NodeId;
  /** The epoch in force at this node: ask for it each time, it changes. */
  readonly topology: Topology;
  /** N: how long a preference list is now. */
  readonly n: number;
  readonly limits: NodeLimits;
  readonly log: Log;
  readonly replica: Replica;
  /** What this replica promised and took of strict slots. */
  readonly records: RedoRecords;
  readonly openFlushes: OpenFlushes;
  /** Rows kept for members that are away. */
  readonly hints: Hints;
  readonly identity: Identity;
  /** For which partitions this node may answer reads. */
  readonly readiness: PartitionReadiness;
  /** What is remembered of the other members' disks. */
  readonly peerRecords: PeerRecords;
  readonly links: Links;
  readonly plans: PlanBook;
  readonly flights: Flights;
  /** Large collections that this node coordinates. */
  readonly collections: Collections;
  /** Makes the rows of writes under policy `siblings`. */
  readonly siblings: SiblingComposer;
  readonly scripts: ScriptBook;
  /** Updates whose keys need another policy. */
  readonly unsafeUpdates: UnsafeUpdates;
  readonly hedgeBudget: HedgeBudget;
  readonly tally: NodeCounters;
  /** What work is paid from that no client waits for. */
  readonly throttle: Throttle;
  /** Monotonic milliseconds. */
  now(): number;
  /** Wall milliseconds, for expiry and display. Timestamps are compared with `timestampNow`. */
  wall(): number;
}

/** The present as a timestamp, milliseconds: the wall clock plus the timestamp offset of the cluster. */
export function timestampNow(context: Pick<NodeContext, 'wall' | 'identity'>): number {
  return context.wall() + context.identity.offset.ms;
}

/** How far the clock is behind the timestamps that this node has used, milliseconds; 0 while peers would tolerate the difference. */
export function clockSetBackMs(context: NodeContext, now: number = timestampNow(context)): number {
  const { hlc, timestampUsed } = context.identity;
  const behindMs = Math.max(hlc.time, timestampUsed) - now;
  return behindMs > context.limits.clockOffsetMaxMs ? behindMs : 0;
}

/** Whether a stamp lies further ahead of our clock than we believe anyone. */
export function isTooFarAhead(context: NodeContext, stamp: Stamp): boolean {
  return stampTime(stamp) > timestampNow(context) + context.limits.clockOffsetMaxMs;
}

/**
 * Whether a row would lose against one that was stamped while this node's clock was ahead. Such a write must not be acknowledged: it is
 * the later of the two. Possible only until the timestamp offset has been raised and the writes under way at that moment have ended.
 */
export function losesToFuture(context: NodeContext, rowKey: RowKey, row: Row): boolean {
  const { identity, limits, replica } = context;
  // The usual case, without a look at the clock: nothing held here is much newer than the row.
  if (identity.hlc.time <= rowTime(row) + limits.clockOffsetMaxMs) return false;
  const isJustRaised = context.now() - identity.offsetRaisedAt < limits.requestTimeoutMs;
  if (!isJustRaised && clockSetBackMs(context) === 0) return false;
  try {
    const held = replica.held(rowKey);
    const heldTime = held === undefined ? stampTime(replica.flushes.of(rowKey)) : rowTime(held);
    return heldTime > rowTime(row) + limits.clockOffsetMaxMs;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return false;
  }
}

/** Takes note of a stamp from elsewhere, unless its clock is beyond belief. */
export function observeStamp(context: NodeContext, stamp: Stamp): void {
  if (isTooFarAhead(context, stamp)) return;
  context.identity.observe(stamp);
}

/** Takes note of an intact row that is to be stored: of its stamp, and of whose siblings are in it. */
export function observeRow(context: NodeContext, row: Row): void {
  observeStamp(context, rowStamp(row));
  if (!isSiblingsRow(row)) return;
  try {
    const { peerRecords } = context;
    if (hasActor(row, (actor) => peerRecords.isOfMember(actor))) peerRecords.wrote(writesIn(row));
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
  }
}

/**
 * The code a peer is told for a row that was not stored. A disk that became full in the middle of a batch may
 * hold it all the same: that is no refusal the peer may rely on.
 */
export function refusalCode(error: CodedError): ErrorCode {
  return error.code === 'storage-full' && error.outcome === 'unknown' ? 'storage-failed' : error.code;
}

/**
 * The error for too few replicas. `outcome`, and not the message, says what became of the data.
 * @param notReady replicas that are reached and may not answer: they just started, or lost what they held.
 */
export function quorumError(
  context: NodeContext,
  what: 'read' | 'write',
  have: number,
  needed: number,
  outcome: 'fail' | 'unknown' | 'none',
  notReady = 0,
): CodedError {
  context.tally.failuresQuorum++;
  let message = `only ${have} of ${context.n} replicas of this key can `;
  if (notReady === 0) {
    message += `be reached and the ${what} needs ${needed}`;
  } else {
    const [are, they] = notReady === 1 ? ['is', 'it is'] : ['are', 'they are'];
    message +=
      `answer and the ${what} needs ${needed}; ${notReady} more ${are} reached and may not answer: ` +
      `${they} just starting, or being made whole after a loss of data`;
  }
  return new CodedError('quorum-unreachable', outcome, message);
}

/** The error of a node whose clock most peers contradict. @param done what was not done: `written` */
export function clockDoubtedError({ limits }: NodeContext, done: string): CodedError {
  const message = `the clock of this node differs from most others by more than ${limits.clockOffsetMaxMs} ms; nothing was ${done}; use another node`;
  return new CodedError('clock-offset', 'fail', message);
}

/** The error for a flight that is given up: its time is over, or the node stops. */
export function deadlineError(
  context: NodeContext,
  what: string,
  outcome: 'fail' | 'unknown' | 'none',
): CodedError {
  context.tally.failuresDeadline++;
  if (context.flights.closed) {
    return new CodedError('unavailable', outcome, `this node stopped before the ${what} was done`);
  }
  return new CodedError('deadline-exceeded', outcome, `the ${what} did not finish in time`);
}

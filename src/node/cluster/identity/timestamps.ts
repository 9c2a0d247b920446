/** Issues the timestamps of this node's writes, observes those of other nodes, and checks both against the clock. */

import { CodedError } from '../../../base/errors.ts';
import type { HlcReading } from '../../../causality/hlc.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Row, Timestamp, TimestampParts } from '../../../rows/row.ts';
import { rowTime, rowTimestamp, timestampTime } from '../../../rows/row.ts';
import { hasActor, isSiblingsRow, writesIn } from '../../../rows/siblings.ts';
import type { NodeContext } from '../../runtime/context.ts';
import type { Links } from '../peers/links.ts';
import type { Identity } from './identity.ts';
import type { PeerRecords } from './peer-records.ts';

export interface TimestampContext extends NodeContext {
  readonly identity: Identity;
  readonly links: Links;
  readonly replica: Replica;
}

/**
 * Returns the current time on the timestamp scale, in milliseconds: the wall clock plus the cluster's
 * timestamp offset.
 */
export function timestampNow(context: Pick<TimestampContext, 'wall' | 'identity'>): number {
  return context.wall() + context.identity.offset.ms;
}

/**
 * Returns how many milliseconds the clock is behind the timestamps that this node has used, or 0 if peers
 * would tolerate the difference.
 */
export function clockSetBackMs(context: TimestampContext, now: number = timestampNow(context)): number {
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
  context: TimestampContext,
  action: 'written' | 'flushed' = 'written',
): TimestampParts {
  return context.identity.next(checkedTimestampNow(context, action), context.replica);
}

/** Returns the time for `Identity.next`. @throws CodedError as `nextTimestamp` */
export function checkedTimestampNow(context: TimestampContext, action: 'written' | 'flushed'): number {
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
  context: TimestampContext,
  timestamp: Timestamp,
  wall: number = context.wall(),
): boolean {
  return timestampTime(timestamp) > latestPlausibleTime(context, wall);
}

function latestPlausibleTime({ identity, limits }: TimestampContext, wall: number): number {
  return wall + identity.offset.ms + limits.clockOffsetMaxMs;
}

/**
 * Returns true if a row would lose to a stored one that was timestamped while this node's clock was ahead. The new
 * write is really the later one, but has the lower timestamp, so acknowledging it would lose it silently. This is
 * possible only until the timestamp offset has been raised and the writes then in flight have ended.
 */
export function losesToFuture(context: TimestampContext, rowKey: RowKey, row: Row): boolean {
  const { identity, limits, replica } = context;
  // Fast path that avoids reading the clock: no local row is much newer than this one.
  if (identity.hlc.time <= rowTime(row) + limits.clockOffsetMaxMs) return false;
  const isJustRaised = context.now() - identity.offsetRaisedAt < limits.requestTimeoutMs;
  if (!isJustRaised && clockSetBackMs(context) === 0) return false;
  try {
    const currentTime = timestampTime(replica.timestampOf(rowKey, replica.current(rowKey)));
    return currentTime > rowTime(row) + limits.clockOffsetMaxMs;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return false;
  }
}

/** Advances the HLC past a remote reading. Returns false instead if that is too far ahead. */
export function observeTime(context: TimestampContext, { time, logical }: HlcReading): boolean {
  const { hlc } = context.identity;
  if (time > hlc.time && time > latestPlausibleTime(context, context.wall())) return false;
  hlc.observe(time, logical);
  return true;
}

/** Advances the HLC past a remote timestamp, unless that is too far ahead. */
export function observeTimestamp(context: TimestampContext, timestamp: Timestamp): void {
  // Most timestamps are behind the HLC, and need no reading of the clock.
  if (timestampTime(timestamp) < context.identity.hlc.time) return;
  if (isTooFarAhead(context, timestamp)) return;
  context.identity.observe(timestamp);
}

/**
 * Observes an intact row before it is stored: advances the HLC, and records which members wrote its siblings.
 */
export function observeRow(
  context: TimestampContext & { readonly peerRecords: PeerRecords },
  row: Row,
): void {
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
 * Returns the error for a node whose clock disagrees with most peers.
 * @param action the past participle for "nothing was ...", such as `written`
 */
export function clockSkewError({ limits }: NodeContext, action: string): CodedError {
  const message = `the clock of this node differs from most others by more than ${limits.clockOffsetMaxMs} ms; nothing was ${action}; use another node`;
  return new CodedError('clock-offset', 'fail', message);
}

/** Adopts the flush marks that peers send outside the logs: in heartbeats, in the replies to reads, and as a flush's own message. */

import { CodedError } from '../../../base/errors.ts';
import type { StoredWaiter } from '../../../replica/replica.ts';
import type { Timestamp } from '../../../rows/row.ts';
import { isDerivedTimestamp } from '../../../rows/siblings.ts';
import { isTooFarAhead, type TimestampContext } from './timestamps.ts';

/** @throws CodedError `protocol` if a flush mark is a synthetic timestamp of siblings, instead of an issued one */
export function checkFlushMark(timestamp: Timestamp): void {
  if (isDerivedTimestamp(timestamp))
    throw new CodedError('protocol', 'none', 'a flush mark with a synthetic timestamp');
}

/**
 * Raises this node's clock and then its mark, so that its next write is not flushed. Returns false instead if the timestamp is too
 * far ahead for the clock to follow.
 */
export function adoptFlushMark(
  context: TimestampContext,
  timestamp: Timestamp,
  database?: number,
  waiter?: StoredWaiter,
): boolean {
  if (isTooFarAhead(context, timestamp)) return false;
  context.identity.observe(timestamp);
  context.replica.flushes.raise(timestamp, database, waiter);
  return true;
}

/** Adopts a peer's common mark, if this node has missed that flush. */
export function learnFlushMark(context: TimestampContext, timestamp: Timestamp): void {
  checkFlushMark(timestamp);
  if (context.replica.flushes.isBelow(timestamp)) adoptFlushMark(context, timestamp);
}

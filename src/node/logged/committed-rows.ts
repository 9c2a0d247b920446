/** Reads a replica's rows as of its committed log, for reads that share a request with others. */

import { type Policy, readsThroughLog } from '../../policy/policy.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { ExecutionLane } from '../execution/dependencies.ts';
import type { LoggedLane } from './dependencies.ts';
import { intactRowOf } from './intact-rows.ts';
import { comparesReplicas } from './leader/latest-rows.ts';
import type { GroupReplica } from './replica/group-replica.ts';

/** Returns true if reads under this policy are ordered by the log, and one replica may answer them: R is at most a majority. */
export function mayReadCommittedRow(lane: LoggedLane, policy: Policy): boolean {
  return readsThroughLog(policy, lane.n) && !comparesReplicas(policy, lane);
}

/**
 * Returns true if a slot's rows may be ahead of this replica's log, so that the leader must execute the read. Anti-entropy copies
 * single rows, and so does the log of the other replica set of a moving partition. Such a row would expose half of a transaction: to a
 * read of several keys, or to a connection whose next read finds the rest missing. A row that had arrived before the commit index was
 * requested does not count, because that index covers its entry.
 * @param unloggedCount `Replica.unloggedCount` before the commit index was requested
 */
export function mayBeAheadOfLog(lane: ExecutionLane, slot: number, unloggedCount: number): boolean {
  return lane.node.replica.unloggedChanges[slot]! > unloggedCount || lane.plans.of(slot).otherMask !== 0;
}

/**
 * Returns the stored row, or null if there is none. Returns undefined if the read needs a request of its own: the replica does
 * not serve the key, or the row is on a slow disk, large or damaged.
 */
export function committedRowOf(
  lane: LoggedLane,
  replica: GroupReplica,
  rowKey: RowKey,
): Row | null | undefined {
  const rows = lane.node.replica;
  if (!replica.serves(lane, rowKeySlot(rowKey)) || rows.wouldBlock(rowKey, 'value')) return undefined;
  if (lane.large.isActive && rows.sizeOf(rowKey) > LARGE_BYTES) return undefined;
  const row = intactRowOf(lane.node, rowKey);
  if ((row?.length ?? 0) <= LARGE_BYTES) return row;
  lane.large.recordLargeRow();
  return undefined;
}

/**
 * Like `committedRowOf`, for a caller that needs only the row's timestamp. The engine does not verify the checksum of a header, so
 * the caller may use it only to confirm a row that it has read whole before. The header is valid until the next call to the engine.
 */
export function committedHeaderOf(
  lane: LoggedLane,
  replica: GroupReplica,
  rowKey: RowKey,
): Row | null | undefined {
  const rows = lane.node.replica;
  if (!replica.serves(lane, rowKeySlot(rowKey)) || rows.wouldBlock(rowKey, 'header')) return undefined;
  const header = rows.currentHeader(rowKey);
  // An unreadable row has no header either, and only a full read tells it from an absent one.
  if (header === undefined) return committedRowOf(lane, replica, rowKey);
  return rows.isFlushed(rowKey, header) ? null : header;
}

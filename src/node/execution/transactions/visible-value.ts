/**
 * Derives what a client sees from a stored row: which sibling single-value commands return, and whether a
 * flush applies. Also applies a policy's default TTL to writes.
 */

import { CodedError } from '../../../base/errors.ts';
import { isLinearizablePolicy, type Policy } from '../../../policy/policy.ts';
import { encodeContext } from '../../../rows/causal-context.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Row, RowBody } from '../../../rows/row.ts';
import { encodeRow, isRowLive, KIND_TOMBSTONE } from '../../../rows/row.ts';
import { isSiblingsRow, lazyVersionsOfRow, liveVersions } from '../../../rows/siblings.ts';
import { Visibility } from '../../../rows/visibility.ts';
import type { Versions } from '../../api/api.ts';
import type { ExecutionLane } from '../dependencies.ts';

/**
 * Returns the visibility of the values in a row that was read.
 *
 * A linearizable read ignores a flush if its quorum returned a row that the flush deletes. This node may be the only one that
 * knows of the flush yet. If it reported the key as absent, a later read at another node could still return the value. The
 * read is therefore ordered before the flush.
 */
export function readVisibility(
  { n, node }: ExecutionLane,
  rowKey: RowKey,
  row: Row | undefined,
  policy: Policy,
  wall: number = node.wall(),
): Visibility {
  const isBefore =
    row !== undefined && node.replica.isFlushed(rowKey, row) && isLinearizablePolicy(policy, n);
  return isBefore ? new Visibility(wall) : node.replica.visibilityOf(rowKey, wall);
}

/**
 * Returns the row that a single-value read sees, or undefined if nothing is live. Among siblings that is the
 * newest by timestamp, or a `siblings` error if the policy says so.
 */
export function visibleRow(
  lane: ExecutionLane,
  rowKey: RowKey,
  row: Row | undefined,
  policy: Policy,
  wall: number = lane.node.wall(),
): Row | undefined | CodedError {
  if (row === undefined || !isSiblingsRow(row)) return isRowLive(row, wall) ? row : undefined;
  const versions = liveVersions(row, readVisibility(lane, rowKey, row, policy, wall));
  lane.node.siblings.monitor.read(lane.node.now(), rowKey, versions.length);
  const [newest] = versions;
  if (newest === undefined) return undefined;
  if (versions.length > 1) {
    lane.node.counters.siblingsMet++;
    if (policy.siblingsRead === 'error') return siblingsError(versions.length);
  }
  return encodeRow(rowKey, newest.value, newest.event);
}

function siblingsError(count: number): CodedError {
  const message = `the key has ${count} siblings, written concurrently; read them all with DURE.GET, and write one value with the returned context (DURE.SET), or delete them with it (DURE.DEL)`;
  return new CodedError('siblings', 'none', message);
}

/** Returns all live versions of a row, and their causal context. */
export function visibleVersions(
  lane: ExecutionLane,
  rowKey: RowKey,
  row: Row | undefined,
  policy: Policy,
): Versions {
  const versions = liveVersions(row, readVisibility(lane, rowKey, row, policy));
  if (row !== undefined && isSiblingsRow(row)) {
    lane.node.siblings.monitor.read(lane.node.now(), rowKey, versions.length);
  }
  if (versions.length > 1) lane.node.counters.siblingsMet++;
  return {
    versions: versions.map(({ event, value }) => ({
      ...value,
      time: lane.node.identity.offset.wallOf(event.time),
    })),
    context: encodeContext(rowKey, lazyVersionsOfRow(row)),
  };
}

/**
 * Applies the policy's default TTL to a new value that has no expiry. Not for values derived from the
 * existing one (INCR, PERSIST).
 */
export function withDefaultExpiry(body: RowBody, policy: Policy, wall: number): RowBody {
  const { ttlMs } = policy;
  if (ttlMs === undefined || ttlMs === 0 || body.expireAt !== 0 || body.kind === KIND_TOMBSTONE) return body;
  return { ...body, expireAt: wall + ttlMs };
}

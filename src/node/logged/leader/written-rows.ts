/** Turns the keys that a leader's batch has changed into timestamped rows. */

import { STEP_ITEMS, type Steps } from '../../../base/steps.ts';
import type { Collection } from '../../../rows/collection.ts';
import type { RowKey } from '../../../rows/key.ts';
import { BODY_TOMBSTONE, encodeRow, type Timestamp, type TimestampParts } from '../../../rows/row.ts';
import { leaderActorOf } from '../../cluster/identity/identity.ts';
import { checkedTimestampNow, observeTimestamp } from '../../cluster/identity/timestamps.ts';
import { counterChangeOf } from '../../execution/transactions/string-counter.ts';
import type { KeyState } from '../../execution/transactions/transaction-view.ts';
import { reaffirmingIn } from '../../execution/versions/sibling-composer.ts';
import { vectorPruner } from '../../execution/versions/vector-pruning.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { LoggedRow } from '../replica/entry.ts';
import { checkRewrittenBytes } from './rewrite-limit.ts';
import { isWorthStaging, stageParts } from './staged-parts.ts';

/**
 * Returns the rows of the keys that a batch has written. Each is later than the key's previous version (invariant 7).
 * @param deadline returns the batch's deadline, which may be extended meanwhile
 * @throws CodedError if the clock is wrong, the rows are too large, or parts cannot be staged
 */
export function* rowsOfWrites(
  lane: LoggedLane,
  states: readonly KeyState[],
  deadline: () => number,
): Steps<readonly LoggedRow[]> {
  const isSiteRow = lane.scope === 'site';
  const rows: LoggedRow[] = [];
  let collectionBytes = 0;
  let now: number | undefined;
  for (const state of states) {
    const { rowKey, timestamp, written } = state;
    if (written === undefined) continue;
    if (timestamp !== undefined) observeTimestamp(lane.node, timestamp);
    now ??= checkedTimestampNow(lane.node, 'written');
    const event = lane.node.identity.next(now, lane.node.replica);
    const { body = BODY_TOMBSTONE, collection, counter } = written;
    if (counter !== undefined) {
      const { versions } = state;
      const writer = { ...event, actor: leaderActorOf(event.actor) };
      const changed = counterChangeOf(body, counter).rowsOfChange(
        rowKey,
        versions,
        versions,
        writer,
        vectorPruner(lane),
      );
      rows.push({ rowKey, row: changed.get(rowKey)!, base: state.row && timestamp, isSiteRow });
    } else if (collection === undefined)
      rows.push({ rowKey, row: encodeRow(rowKey, body, event), base: undefined, isSiteRow });
    else {
      for (const each of yield* rowsOfCollection(lane, state, collection, event, deadline)) {
        rows.push(each);
        collectionBytes += each.row.length;
      }
      checkRewrittenBytes(lane.node, collectionBytes);
    }
    if (rows.length % STEP_ITEMS === 0) yield;
  }
  return rows;
}

function* rowsOfCollection(
  lane: LoggedLane,
  { rowKey, row: stored, timestamp, versions, policy }: KeyState,
  collection: Collection,
  event: TimestampParts,
  deadline: () => number,
): Steps<readonly LoggedRow[]> {
  const isNew = !collection.hasParts;
  const leader = { ...event, actor: leaderActorOf(event.actor) };
  const writer = collection.differsSince(0) ? leader : (reaffirmingIn(versions.vector, leader) ?? leader);
  const bases: Map<RowKey, Timestamp> = new Map();
  const offsetMs = lane.node.identity.offset.ms;
  const changed = yield* collection.rowsInSteps(
    rowKey,
    versions,
    versions,
    writer,
    vectorPruner(lane),
    bases,
    offsetMs,
  );
  if (stored !== undefined && timestamp !== undefined) bases.set(rowKey, timestamp);
  lane.collections.wrote(rowKey, collection, changed);
  const rows: LoggedRow[] = [];
  for (const [key, row] of changed)
    rows.push({ rowKey: key, row, base: bases.get(key), isSiteRow: lane.scope === 'site' });
  if (!isNew || !isWorthStaging(lane, rows.length - 1)) return rows;
  // The parts go to the replicas directly, and only the head row, which is the last, goes into the entry.
  lane.collections.evict(rowKey);
  yield* stageParts(lane, rows.slice(0, -1), policy.w, deadline);
  return rows.slice(-1);
}

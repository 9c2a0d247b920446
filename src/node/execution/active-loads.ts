/**
 * Recognizes the collections that RESTORE, a restore or an import is writing in several steps
 * (`src/commands/load/transaction.ts`). Until the last step, snapshots show the value that the load replaces
 * (`src/node/services/snapshots/replaced-values.ts`).
 */

import type { RowKey } from '../../rows/key.ts';
import { isLoadMark } from '../../rows/load-mark.ts';
import { isCollectionKind } from '../../rows/names.ts';
import { type Row, rowExpireAt, rowKind, rowTime } from '../../rows/row.ts';
import { type TimestampContext, timestampNow } from '../cluster/identity/timestamps.ts';

/** A load without a step for this many milliseconds counts as abandoned. */
export const LOAD_IDLE_MS = 60_000;

/** Returns true if the head row, of which the header suffices, is that of an unfinished collection. */
export function hasLoadMark(head: Row): boolean {
  return isLoadMark(rowExpireAt(head)) && isCollectionKind(rowKind(head));
}

/** Returns true if the parts of the key's earlier value must stay, because a snapshot may still need them. */
export function isBeingLoaded(context: TimestampContext, rowKey: RowKey): boolean {
  const head = context.replica.currentHeader(rowKey);
  // The margin lets the other replicas give up the earlier value first.
  return head !== undefined && hasLoadMark(head) && timestampNow(context) - rowTime(head) < 2 * LOAD_IDLE_MS;
}

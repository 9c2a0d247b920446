/** The hint that a replica keeps for another one that missed a write. */

import type { NodeId } from '../../ports/transport.ts';
import type { RowKey } from '../../rows/key.ts';
import { isTombstone, type Row, rowTime } from '../../rows/row.ts';
import type { NodeContext } from './context.ts';
import type { HintWaiter } from './hints.ts';

const unawaited: HintWaiter = { stored: () => {} };

/**
 * Records that `target` lacks a row that this node holds. A reference is enough, except for a tombstone in storage that evicts: the row
 * may be gone before the handoff, and no anti-entropy would make up for it.
 */
export function hintMissedRow(
  { hints, replica }: NodeContext,
  target: NodeId,
  rowKey: RowKey,
  row: Row,
): void {
  if (replica.evicts && isTombstone(row)) hints.accept(target, rowKey, row, unawaited);
  else hints.refer(target, rowKey, rowTime(row));
}

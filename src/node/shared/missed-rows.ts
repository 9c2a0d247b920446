/** Creates the hint for a replica that missed a write. */

import type { NodeId } from '../../ports/transport.ts';
import type { RowKey } from '../../rows/key.ts';
import { isTombstone, type Row, rowTime } from '../../rows/row.ts';
import type { NodeContext } from './context.ts';
import type { HintWaiter } from './hints.ts';

const unawaited: HintWaiter = { stored: () => {} };

/**
 * Records that `target` lacks a row. If this node holds the row, a reference hint suffices, except for a
 * tombstone in storage that evicts: it may be evicted before the handoff, and anti-entropy would not make up
 * for that.
 */
export function hintMissedRow(
  { hints, replica }: NodeContext,
  target: NodeId,
  rowKey: RowKey,
  row: Row,
  isHeld = true,
): void {
  if (!isHeld || (replica.evicts && isTombstone(row))) hints.accept(target, rowKey, row, unawaited);
  else hints.refer(target, rowKey, rowTime(row));
}

/** Creates the hint for a replica that missed a write. */

import type { NodeId } from '../../ports/transport.ts';
import type { RowKey } from '../../rows/key.ts';
import { type Row, rowTime } from '../../rows/row.ts';
import type { NodeContext } from './context.ts';
import type { HintWaiter } from './hints.ts';

const unawaited: HintWaiter = { stored: () => {} };

/** Records that `target` lacks a row. If this node holds the row, a reference hint suffices. */
export function hintMissedRow(
  { hints }: NodeContext,
  target: NodeId,
  rowKey: RowKey,
  row: Row,
  isHeld = true,
): void {
  if (isHeld) hints.refer(target, rowKey, rowTime(row));
  else hints.accept(target, rowKey, row, unawaited);
}

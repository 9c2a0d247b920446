/** Creates the hint for a replica that missed a write. */

import type { NodeId } from '../../ports/transport.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import { type Row, rowTime } from '../../rows/row.ts';
import type { NodeContext } from '../context/context.ts';
import type { HintWaiter } from '../interfaces/hints.ts';

const unawaited: HintWaiter = { stored: () => {} };

/** Records that `target` lacks a row. If this node holds the row, a reference hint suffices. No hint crosses sites. */
export function hintMissedRow(
  { hints, missedAtSite, topology, self }: NodeContext,
  target: NodeId,
  rowKey: RowKey,
  row: Row,
  isHeld = true,
): void {
  const site = missedAtSite && topology.siteOf(target);
  if (site !== undefined && site !== topology.siteOf(self))
    missedAtSite!(site, rowKeySlot(rowKey), rowTime(row));
  else if (isHeld) hints.refer(target, rowKey, rowTime(row));
  else hints.accept(target, rowKey, row, unawaited);
}

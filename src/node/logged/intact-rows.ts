/** Reads a local row for a caller that has another source if the row cannot be read. */

import { CodedError } from '../../base/errors.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import type { LoggedLane } from './dependencies.ts';

/** Returns this node's row, null if there is none, or undefined if it is damaged or storage has failed. */
export function intactRowOf(
  { replica }: Pick<LoggedLane['node'], 'replica'>,
  rowKey: RowKey,
): Row | null | undefined {
  try {
    return replica.current(rowKey) ?? null;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}

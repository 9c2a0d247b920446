/** The rows of a consensus record. Most records have one, so they are a list, and only a long one gets an index. */

import type { RowKey } from '../rows/key.ts';
import type { Row, Timestamp } from '../rows/row.ts';

export interface RecordRow {
  readonly rowKey: RowKey;
  readonly row: Row;
  /** The timestamp of a version that the row subsumes, if known. See `Replica.merge`. */
  readonly base: Timestamp | undefined;
}

export const NO_ROWS: readonly RecordRow[] = [];

/** A list of up to this many rows is searched linearly. */
const unindexedMax = 8;
const indexes: WeakMap<readonly RecordRow[], ReadonlyMap<RowKey, Row>> = new WeakMap();

/** Returns the row of a key. The list must not change afterwards. */
export function rowIn(rows: readonly RecordRow[], rowKey: RowKey): Row | undefined {
  if (rows.length > unindexedMax) return indexOf(rows).get(rowKey);
  for (const each of rows) if (each.rowKey === rowKey) return each.row;
  return undefined;
}

function indexOf(rows: readonly RecordRow[]): ReadonlyMap<RowKey, Row> {
  let index = indexes.get(rows);
  if (index === undefined) {
    index = new Map(rows.map(({ rowKey, row }) => [rowKey, row]));
    indexes.set(rows, index);
  }
  return index;
}

/** Returns the `earlier` rows that `later` does not replace, followed by `later`. */
export function overlaid(earlier: readonly RecordRow[], later: readonly RecordRow[]): readonly RecordRow[] {
  const rows: RecordRow[] = [];
  // A replica may have applied the earlier row by now, so its base is of no use.
  for (const { rowKey, row } of earlier)
    if (rowIn(later, rowKey) === undefined) rows.push({ rowKey, row, base: undefined });
  return rows.length === 0 ? later : rows.concat(later);
}

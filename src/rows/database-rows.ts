/**
 * Where the rows of a database lie in storage. Each of databases 1 to 15 is one range of row keys (`src/ring/databases.ts`), and
 * database 0 has all rows outside those ranges.
 */

import { databaseOf, databasePrefix, databaseSlot } from '../ring/databases.ts';
import { isFeedRowKey, keyScanFrom } from './feed-rows.ts';
import { type RowKey, slotStart } from './key.ts';

export function databaseOfRow(rowKey: RowKey): number {
  return databaseOf(rowKey, 2);
}

/** Returns the range of the rows of a database other than 0. Its end is exclusive. */
export function rowRangeOf(database: number): readonly [from: RowKey, to: RowKey] {
  const from = slotStart(databaseSlot(database)) + databasePrefix(database);
  // The prefix ends with a closing brace, which the tilde follows.
  return [from, `${from.slice(0, -1)}~`];
}

/**
 * Returns where a scan for the keys of a database continues after a row, if that row begins or continues a range without such keys:
 * a slot's change feed, or another database.
 * @param database undefined for all
 */
export function seekTargetAfter(last: RowKey, database: number | undefined): RowKey | undefined {
  if (isFeedRowKey(last)) return keyScanFrom(last);
  const other = databaseOfRow(last);
  return database === 0 && other !== 0 ? rowRangeOf(other)[1] : undefined;
}

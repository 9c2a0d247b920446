/** Collections in several rows, for tests that hold all rows at hand. */

import assert from 'node:assert/strict';
import type { Collection } from '../../src/rows/collection.ts';
import type { RowKey } from '../../src/rows/key.ts';
import { isAliveInPart } from '../../src/rows/parts.ts';
import { type Row, TIMESTAMP_NONE } from '../../src/rows/row.ts';
import type { RowVersions } from '../../src/rows/siblings.ts';

/**
 * Lays on the parts of a collection that has some.
 * @param head what it was made from
 * @param earlier rows that there were before, if somebody writes while the parts are looked at
 */
export function openFrom(
  collection: Collection,
  head: RowVersions,
  rowKey: RowKey,
  rows: ReadonlyMap<RowKey, Row>,
  wall = 0,
  earlier: ReadonlyMap<RowKey, Row> = new Map(),
): Collection {
  if (!collection.isClosed) return collection;
  const isAlive = isAliveInPart(head, wall, TIMESTAMP_NONE);
  collection.readParts((element) => rows.get(rowKey + element));
  for (const [key, row] of [...earlier, ...rows])
    if (key.startsWith(rowKey) && key !== rowKey) collection.loadPart(key.slice(rowKey.length), row, isAlive);
  while (!collection.open()) assert.ok(collection.isClosed);
  return collection;
}

/** Opens a large collection from a map of rows. */

import assert from 'node:assert/strict';
import type { Collection } from '../../src/rows/collection.ts';
import type { RowKey } from '../../src/rows/key.ts';
import { isAliveInPart } from '../../src/rows/parts.ts';
import type { Row } from '../../src/rows/row.ts';
import type { RowVersions } from '../../src/rows/siblings.ts';
import { Visibility } from '../../src/rows/visibility.ts';

/**
 * Loads the parts of a collection, if it has any.
 * @param head the versions of its head row
 * @param earlier older part rows to load first, which simulates a write during the load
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
  const isAlive = isAliveInPart(head, new Visibility(wall));
  collection.readParts((element) => rows.get(rowKey + element));
  for (const [key, row] of [...earlier, ...rows])
    if (key.startsWith(rowKey) && key !== rowKey) collection.loadPart(key.slice(rowKey.length), row, isAlive);
  while (!collection.open()) assert.ok(collection.isClosed);
  return collection;
}

/** Read-only access to a collection's values, by name or all at once. */

import { Collection } from './collection.ts';
import { EncodedValues } from './encoded-values.ts';
import { type Row, TIMESTAMP_NONE, type Timestamp } from './row.ts';
import { versionsOfRow } from './siblings.ts';

export type Values = Collection | EncodedValues;

/** Reads the values in place if possible. @throws CodedError if the row is malformed */
export function valuesOfRow(row: Row | undefined, wall: number, flushedUpTo: Timestamp): Values {
  const encoded = row && EncodedValues.of(row, wall, flushedUpTo);
  return encoded ?? new Collection(versionsOfRow(row), wall, flushedUpTo);
}

/** Returns the values with all the orders and ranges of a collection, for reading. */
export function collectionOf(values: Values): Collection {
  return values instanceof Collection ? values : new Collection(values, 0, TIMESTAMP_NONE);
}

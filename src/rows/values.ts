/** Read-only access to a collection's values, by name or all at once. */

import { Collection } from './collection.ts';
import { EncodedValues } from './encoded-values.ts';
import type { Row } from './row.ts';
import { versionsOfRow } from './siblings.ts';
import { ALL_VISIBLE, type Visibility } from './visibility.ts';

export type Values = Collection | EncodedValues;

/** Reads the values in place if possible. @throws CodedError if the row is malformed */
export function valuesOfRow(row: Row | undefined, visibility: Visibility): Values {
  const encoded = row && EncodedValues.of(row, visibility);
  return encoded ?? new Collection(versionsOfRow(row), visibility);
}

/** Returns the values with all the orders and ranges of a collection, for reading. */
export function collectionOf(values: Values): Collection {
  return values instanceof Collection ? values : new Collection(values, ALL_VISIBLE);
}

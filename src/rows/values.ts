/** Read-only access to a collection's values, by name or all at once. */

import { Collection } from './collection.ts';
import { EncodedValues } from './encoded-values.ts';
import type { Row, Timestamp } from './row.ts';
import { versionsOfRow } from './siblings.ts';

export type Values = Pick<Collection, 'kind' | 'isClosed' | 'size' | 'nextExpiry' | 'get' | 'pairs'>;

/** Reads the values in place if possible. @throws CodedError if the row is malformed */
export function valuesOfRow(row: Row | undefined, wall: number, flushedUpTo: Timestamp): Values {
  const encoded = row && EncodedValues.of(row, wall, flushedUpTo);
  return encoded ?? new Collection(versionsOfRow(row), wall, flushedUpTo);
}

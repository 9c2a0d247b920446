/**
 * Merges two rows of one key into the row that both replicas should hold.
 *
 * The merge is commutative, associative and idempotent, so reordered or duplicated messages are harmless.
 * Quorum writes, read repair, hints, joins and restores all use it. Under `last-write-wins` it picks the
 * greater timestamp, and on a tie (possible only through damage or a reused dot) the greater bytes, so that
 * replicas still agree. Siblings rows merge their version sets (`siblings.ts`), and the result may differ
 * from both inputs.
 */

import { compareBytes, equalBytes } from '../base/bytes.ts';
import { isSameSet, mergeSets } from '../causality/version-set.ts';
import type { RowKey } from './key.ts';
import { compareRowTimestamps, KIND_SIBLINGS, type Row } from './row.ts';
import { isSiblingsRow, rowOfVersions, versionsOfRow } from './siblings.ts';

/** Returns the merged row, which is one of the arguments unless it differs from both. */
export function mergeRows(rowKey: RowKey, a: Row, b: Row): Row {
  const order = compareRowTimestamps(a, b);
  if (a[1]! >= KIND_SIBLINGS || b[1]! >= KIND_SIBLINGS) return order === 0 ? a : mergeSiblings(rowKey, a, b);
  if (order !== 0) return order > 0 ? a : b;
  return compareBytes(a, b) >= 0 ? a : b;
}

function mergeSiblings(rowKey: RowKey, a: Row, b: Row): Row {
  const one = versionsOfRow(a);
  const other = versionsOfRow(b);
  const set = mergeSets(one, other);
  // Usually one side subsumes the other, and no new row has to be encoded.
  if (isSiblingsRow(a) && isSameSet(set, one)) return a;
  if (isSiblingsRow(b) && isSameSet(set, other)) return b;
  const merged = rowOfVersions(rowKey, set)!;
  if (equalBytes(merged, a)) return a;
  return equalBytes(merged, b) ? b : merged;
}

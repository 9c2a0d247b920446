/**
 * Infers from a key's latest version whether a record in doubt was committed. This stands in for receipts while
 * members on protocol 6, which drop them, may take part. See "Upgrades" in docs/internals/consensus.md.
 */

import { compareRowTimestamp, type Row } from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import type { StoredVersion } from '../../consensus/leadership.ts';
import type { KeyState } from './transaction-view.ts';

/**
 * @param state the key as the record's batch read it
 * @param written the key's row in the record
 * @param latest the key's version at a quorum, after a later record of the slot has been committed
 */
export function outcomeOfRecord(
  { timestamp: read }: KeyState,
  written: Row,
  { row, timestamp }: StoredVersion,
): 'committed' | 'not-committed' | 'unknown' {
  const order = compareRowTimestamp(written, timestamp);
  if (order === 0) return 'committed';
  // Timestamps do not order rows with siblings.
  const isOrdered = !isSiblingsRow(written) && (row === undefined || !isSiblingsRow(row));
  if (isOrdered) return order > 0 ? 'not-committed' : 'unknown';
  const isUnchanged = row === undefined || (read !== undefined && compareRowTimestamp(row, read) === 0);
  return isUnchanged ? 'not-committed' : 'unknown';
}

/** Range reads over the merged view of the memtables and the sorted runs. */

import { BYTES_EMPTY, type ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { RangeQuery, StorageEntry } from '../ports/storage.ts';
import { nextCursor } from './cursor.ts';
import type { LsmTree, TreeState } from './lsm-tree.ts';
import { MemtableCursor, type OrderedMemtable } from './memtable.ts';
import type { RunCursor } from './sorted-run.ts';

/**
 * Returns the first entries of a range in key order. A damaged value is returned empty, so that the caller
 * can repair the row and still sees the others.
 * @param memtables newest first
 * @param state the tree's current state, or that of a snapshot
 */
export function readEntries(
  memtables: readonly OrderedMemtable[],
  tree: LsmTree,
  state: TreeState,
  { from, to, limit, bytesMax = Number.POSITIVE_INFINITY, headsOnly = false }: RangeQuery,
): StorageEntry[] {
  const cursors: (MemtableCursor | RunCursor)[] = [
    ...memtables.map((memtable) => memtable.cursor(from)),
    ...state.runs.map((run) => run.cursor(from)),
  ];
  const entries: StorageEntry[] = [];
  let bytes = 0;
  while (entries.length < limit) {
    const next = nextCursor(cursors);
    const key = next?.key;
    if (next === undefined || key === undefined || key >= to) break;
    const value = valueAt(next, tree, state, headsOnly);
    if (value !== undefined) {
      const isHead = headsOnly && !(next instanceof MemtableCursor) && next.row.isSeparated;
      entries.push(isHead ? { key, value, valueLength: next.row.valueLength } : { key, value });
      bytes += value.length;
      if (bytes >= bytesMax) break;
    }
    next.next();
  }
  return entries;
}

/** Returns the cursor's value, or undefined for a deletion. */
function valueAt(
  cursor: MemtableCursor | RunCursor,
  tree: LsmTree,
  state: TreeState,
  headsOnly: boolean,
): Uint8Array | undefined {
  if (cursor instanceof MemtableCursor) return cursor.value;
  if (cursor.row.isDeleted) return undefined;
  if (headsOnly) return cursor.row.inlineValue;
  try {
    return tree.valueOf(cursor.row, false, state);
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return BYTES_EMPTY;
    throw error;
  }
}

/** Returns the smallest key above `key`. */
export function successorOf(key: ByteString): ByteString {
  return `${key}\x00`;
}

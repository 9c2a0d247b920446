/** Range reads over the merged view of the memtables and the sorted runs. */

import { BYTES_EMPTY, type ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { RangeQuery, StorageEntry } from '../ports/storage.ts';
import { nextCursor } from './cursor.ts';
import type { LsmTree, TreeState } from './lsm-tree.ts';
import { MemtableCursor, type OrderedMemtable } from './memtable.ts';
import type { RunCursor } from './sorted-run.ts';
import { INLINE_VALUE_BYTES_MAX } from './wal-format.ts';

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
    const isHead = headsOnly && valueLengthAt(next) > INLINE_VALUE_BYTES_MAX;
    const value = valueAt(next, tree, state, isHead);
    if (value !== undefined) {
      entries.push(isHead ? { key, value, valueLength: valueLengthAt(next) } : { key, value });
      bytes += value.length;
      if (bytes >= bytesMax) break;
    }
    next.next();
  }
  return entries;
}

function valueLengthAt(cursor: MemtableCursor | RunCursor): number {
  return cursor instanceof MemtableCursor ? cursor.valueLength : cursor.row.valueLength;
}

/** Returns the cursor's value or its head, or undefined for a deletion. */
function valueAt(
  cursor: MemtableCursor | RunCursor,
  tree: LsmTree,
  state: TreeState,
  isHead: boolean,
): Uint8Array | undefined {
  if (cursor instanceof MemtableCursor) return isHead ? cursor.head : cursor.value;
  if (cursor.row.isDeleted) return undefined;
  if (isHead) return cursor.row.inlineValue;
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

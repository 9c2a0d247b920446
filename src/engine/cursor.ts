/** Cursors over sorted keys, and the k-way merge of several cursors. */

import type { ByteString } from '../base/bytes.ts';

export interface Cursor {
  /** The current key; undefined once the cursor is exhausted. */
  readonly key: ByteString | undefined;
  next(): void;
}

/**
 * Returns the cursor with the next key, or undefined at the end; the caller advances it. On equal keys the
 * first cursor wins and the others are advanced, so with cursors ordered newest first, newer rows shadow
 * older ones.
 */
export function nextCursor<C extends Cursor>(cursors: readonly C[]): C | undefined {
  let best: C | undefined;
  let bestKey = '';
  for (const cursor of cursors) {
    const key = cursor.key;
    if (key === undefined) continue;
    if (best === undefined || key < bestKey) {
      best = cursor;
      bestKey = key;
    } else if (key === bestKey) cursor.next();
  }
  return best;
}

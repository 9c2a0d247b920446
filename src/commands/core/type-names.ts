/**
 * Kinds: the names that Redis has for what a row holds.
 */

import { KIND_HASH, KIND_LIST, KIND_SET, KIND_SORTED_SET, KIND_STREAM } from '../../rows/names.ts';
import { KIND_STRING } from '../../rows/row.ts';

const names: ReadonlyMap<number, string> = new Map([
  [KIND_STRING, 'string'],
  [KIND_HASH, 'hash'],
  [KIND_SET, 'set'],
  [KIND_SORTED_SET, 'zset'],
  [KIND_LIST, 'list'],
  [KIND_STREAM, 'stream'],
]);

/** As TYPE answers. A kind that a newer node wrote is `unknown`. */
export function kindName(kind: number): string {
  return names.get(kind) ?? 'unknown';
}

/** The Redis type name of each row kind. */

import {
  KIND_CHUNKED,
  KIND_HASH,
  KIND_JSON,
  KIND_LIST,
  KIND_SET,
  KIND_SORTED_SET,
  KIND_STREAM,
} from '../../rows/names.ts';
import { KIND_STRING } from '../../rows/row.ts';

const names: ReadonlyMap<number, string> = new Map([
  [KIND_STRING, 'string'],
  [KIND_CHUNKED, 'string'],
  [KIND_HASH, 'hash'],
  [KIND_SET, 'set'],
  [KIND_SORTED_SET, 'zset'],
  [KIND_LIST, 'list'],
  [KIND_STREAM, 'stream'],
  [KIND_JSON, 'ReJSON-RL'],
]);

/** Returns the name that TYPE reports. A kind written by a newer release is `unknown`. */
export function kindName(kind: number): string {
  return names.get(kind) ?? 'unknown';
}

/** Enforces the size limit of a key and its value (`limits.pairBytesMax`) before a write. */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { KIND_TOMBSTONE, type RowBody } from '../../../rows/row.ts';

/** Returns an error if the key and value together exceed the limit. */
export function pairError(key: ByteString, body: RowBody, pairBytesMax: number): CodedError | undefined {
  const size = key.length + body.value.length;
  if (size <= pairBytesMax || body.kind === KIND_TOMBSTONE) return undefined;
  return new CodedError(
    'pair-too-large',
    'fail',
    `key and value together are ${size} bytes and the limit is ${pairBytesMax} (limits.pairBytesMax); nothing was written`,
  );
}

/**
 * The storage keys of hints. They are under the node's metadata prefix, ordered by target and then by row
 * key. A target's hints are therefore one contiguous range, which is delivered in key order and can be
 * resumed anywhere.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { META_PREFIX, type RowKey } from '../../../rows/key.ts';

/** Inclusive start of the range of all hints. */
export const HINTS_FIRST: ByteString = `${META_PREFIX}hint`;
/** Exclusive end of the range of all hints. */
export const HINTS_END: ByteString = `${META_PREFIX}hinu`;

/** Builds a hint's key. A node id contains no zero byte, so zero terminates it. */
export function hintKey(target: NodeId, rowKey: RowKey): ByteString {
  return `${HINTS_FIRST}${target}\0${rowKey}`;
}

/** Returns the exclusive end of a target's range. */
export function hintsEndOf(target: NodeId): ByteString {
  return `${HINTS_FIRST}${target}\x01`;
}

/** Returns the member that a hint is for. */
export function hintTarget(key: ByteString): NodeId {
  return key.slice(HINTS_FIRST.length, key.indexOf('\0', HINTS_FIRST.length));
}

/** Returns the row key of a hint. */
export function hintRowKey(key: ByteString): RowKey {
  return key.slice(key.indexOf('\0', HINTS_FIRST.length) + 1);
}

/** Returns the slot of a hint's row, without allocating the row key. */
export function hintSlot(key: ByteString): number {
  const at = key.indexOf('\0', HINTS_FIRST.length) + 1;
  return (key.charCodeAt(at) << 8) | key.charCodeAt(at + 1);
}

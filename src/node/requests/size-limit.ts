/** Enforces the size limit of a key and its value (`limits.pairBytesMax`) before a write. */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import { KIND_TOMBSTONE, type RowBody } from '../../rows/row.ts';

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

/** Members on earlier protocols store rows of any size, but have lower limits for the writes that they coordinate. */
const largeValuesProtocol = 7;
/** The size in the messages of those members. */
const rejectedSizePattern = /(?:are|would be) (\d+) bytes/;

/**
 * Returns a retryable error if a member of an earlier release rejected a forwarded write for a size that this
 * node accepts, and otherwise undefined.
 * @param version the member's protocol version
 */
export function olderLimitError(
  error: CodedError,
  member: NodeId,
  version: number,
  pairBytesMax: number,
): CodedError | undefined {
  if (error.code !== 'pair-too-large' || version >= largeValuesProtocol) return undefined;
  const size = rejectedSizePattern.exec(error.message)?.[1];
  if (size === undefined || Number(size) > pairBytesMax) return undefined;
  const message = `${member} coordinates this write, and does not accept ${size} bytes until it is upgraded; nothing was written`;
  return new CodedError('overloaded', 'fail', message);
}

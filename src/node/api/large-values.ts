/** The size from which a value gets separate flow control. See "Large values" in docs/internals/requests.md. */

import { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { RequestOptions } from './api.ts';

/** A value, a row or the arguments of an update are large above this many bytes. */
export const LARGE_BYTES: number = 256 * 1024;

export interface ReadOptions extends RequestOptions {
  /**
   * The read may fail with `pair-too-large` instead of fetching a large row. For a caller that runs many
   * reads at once, and repeats such reads one at a time.
   */
  readonly isSmallOnly?: boolean;
}

/** The size in the messages of members on protocol 6. */
const rejectedSizePattern = /(?:are|would be) (\d+) bytes/;

/**
 * Members on protocol 6 store rows of any size, but have lower limits for the writes that they coordinate. Returns
 * a retryable error if such a member rejected a write for a size that this node accepts, and otherwise undefined.
 * @param rejection the member's message
 */
export function olderLimitError(
  rejection: string,
  member: NodeId,
  pairBytesMax: number,
): CodedError | undefined {
  const size = rejectedSizePattern.exec(rejection)?.[1];
  if (size === undefined || Number(size) > pairBytesMax) return undefined;
  const message = `${member} coordinates this write, and does not accept ${size} bytes until it is upgraded; nothing was written`;
  return new CodedError('overloaded', 'fail', message);
}

/**
 * The limit on the rows of collections in one record. Every acceptor holds the record in memory, and sends it to a new leader
 * in one message.
 */

import { CodedError } from '../../../base/errors.ts';
import type { NodeContext } from '../../shared/context.ts';

/** The higher limit needs enough memory, and members that take the record in pieces. */
const bytesMax = { lower: 32 * 1024 * 1024, higher: 64 * 1024 * 1024 } as const;

/** @throws CodedError if a record may not hold so many bytes */
export function checkRewrittenBytes({ limits, links }: NodeContext, bytes: number): void {
  if (bytes <= bytesMax.lower) return;
  const hasMemory = (limits.parts?.indexBytesMax ?? Number.POSITIVE_INFINITY) >= 4 * bytesMax.higher;
  const limit = hasMemory && !links.mayHaveOlderPeer ? bytesMax.higher : bytesMax.lower;
  if (bytes <= limit) return;
  const message = `the command would rewrite more than ${limit} bytes of collections at once; nothing was written; change fewer elements at a time`;
  throw new CodedError('invalid', 'fail', message);
}

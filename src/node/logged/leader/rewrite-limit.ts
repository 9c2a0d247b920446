/**
 * Limits the bytes of collection rows that one batch logs, because every replica holds them in memory until they are stable. The jobs
 * of a batch that exceeds it run again one by one, so only a job that exceeds it alone fails. Staged parts do not count.
 */

import { CodedError } from '../../../base/errors.ts';
import type { NodeContext } from '../../runtime/context.ts';

/** The higher limit applies only to a node whose memory for the indexes of collections is at least four times as large. */
const bytesMax = { lower: 32 * 1024 * 1024, higher: 64 * 1024 * 1024 } as const;

/** @throws CodedError if `bytes` exceeds the limit */
export function checkRewrittenBytes({ limits }: NodeContext, bytes: number): void {
  if (bytes <= bytesMax.lower) return;
  const hasMemory = (limits.parts?.indexBytesMax ?? Number.POSITIVE_INFINITY) >= 4 * bytesMax.higher;
  const limit = hasMemory ? bytesMax.higher : bytesMax.lower;
  if (bytes <= limit) return;
  const message = `the command would rewrite more than ${limit} bytes of collections at once; nothing was written; change fewer elements at a time`;
  throw new CodedError('invalid', 'fail', message);
}

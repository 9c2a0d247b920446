/** Tells an origin what its reply must wait for, since it does not know all keys of its transaction (`origin/write-quorum.ts`). */

import type { ByteString } from '../../../base/bytes.ts';
import { hasUnloggedQuorumReads } from '../../../policy/policy.ts';
import type { TransactionView } from '../../execution/transactions/transaction-view.ts';
import type { WriteStatus } from '../messages.ts';
import { UNLOGGED_READS_VERSION } from '../messages.ts';
import type { Job } from './job.ts';

/** Returns the status of a job that has run on `view`. */
export function statusOf(job: Job, view: TransactionView): WriteStatus | 'read' {
  const transaction = job.transaction!;
  const { n, links } = transaction.lane;
  if (view.largestW > Math.max(job.operation.policy.w, (n >> 1) + 1)) return 'wrote-larger-w';
  if (!view.hasWritten) return 'read';
  let declared: ReadonlySet<ByteString> | undefined;
  for (const { key } of view.touched) {
    // The policy in the key's state may be that of an earlier job of the batch.
    if (!hasUnloggedQuorumReads(transaction.usedPolicyOf(key), n)) continue;
    if (links.lowestVersion < UNLOGGED_READS_VERSION) return 'wrote';
    declared ??= new Set(transaction.keys);
    if (!declared.has(key)) return 'wrote-unlogged-undeclared';
  }
  return declared === undefined ? 'wrote' : 'wrote-unlogged';
}

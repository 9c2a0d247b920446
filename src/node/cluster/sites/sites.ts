/** What the requests of a site lane need to know about the other sites. See docs/internals/sites.md. */

import type { ByteString } from '../../../base/bytes.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';

export interface Sites {
  /** True if another site has replicas. */
  readonly hasOthers: boolean;
  /** Returns true if several sites run requests, and the key has no home among them. */
  isWrittenBySeveral(key: ByteString): boolean;
  /** Returns the plans of the site that normally runs requests for the key: its home, or else this node's. */
  preferred(key: ByteString, policy: Policy): PlanCache;
  /**
   * Like `preferred`, unless fewer than `needed` nodes can be reached there, and that many in another site.
   * @param prefersReplica a site that has only fallback nodes left comes last
   */
  available(key: ByteString, policy: Policy, needed: number, prefersReplica: boolean): PlanCache;
  /** Sends a row that this site has stored to the other sites. */
  relay(rowKey: RowKey, row: Row): void;
}

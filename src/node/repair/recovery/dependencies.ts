/** The parts of the node that the detection of data loss and the rebuild use. */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { PeerRecords } from '../../cluster/identity/peer-records.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { QuorumLane } from '../../leaderless/quorum/dependencies.ts';
import type { InEpoch } from '../../runtime/context.ts';

export interface RecoveryContext extends TimestampContext, InEpoch {
  /** See `Lane.n`. */
  readonly n: number;
  readonly readiness: PartitionReadiness;
  readonly peerRecords: PeerRecords;
  readonly plans: PlanCache;
  /** For quorum requests among all members. */
  readonly clusterLane: QuorumLane;
}

/** The parts of the node that hinted handoff uses. */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { PeerRecords } from '../../cluster/identity/peer-records.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Hints } from '../../execution/hints.ts';
import type { InEpoch } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';
import type { Throttle } from '../../runtime/throttle.ts';
import type { QuorumLane } from '../quorum/dependencies.ts';

export interface HandoffContext extends TimestampContext, InEpoch {
  readonly hints: Hints;
  readonly peerRecords: PeerRecords;
  readonly plans: PlanCache;
  readonly inFlight: InFlightRequests;
  readonly throttle: Throttle;
  /** For quorum requests among all members. */
  readonly clusterLane: QuorumLane;
  /** `logged/unapplied.ts` implements and describes it. */
  readonly groups: { readonly unapplied: { readonly oldestUndeliveredTime: number } };
}

/** The parts of the node that eviction uses. */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { PeerRecords } from '../../cluster/identity/peer-records.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Capacity } from '../../execution/capacity/capacity.ts';
import type { KeyAccesses } from '../../execution/capacity/key-accesses.ts';
import type { Groups } from '../../logged/groups.ts';
import type { InEpoch } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';
import type { Throttle } from '../../runtime/throttle.ts';

export interface EvictionContext extends TimestampContext, InEpoch {
  /** See `Lane.n`. */
  readonly n: number;
  readonly plans: PlanCache;
  /** The plans of this node's site, or of a cluster without sites. */
  readonly nearPlans: PlanCache;
  readonly inFlight: InFlightRequests;
  readonly capacity: Capacity;
  readonly accesses: KeyAccesses;
  readonly throttle: Throttle;
  readonly groups: Pick<Groups, 'unapplied' | 'report'>;
  readonly peerRecords: PeerRecords;
}

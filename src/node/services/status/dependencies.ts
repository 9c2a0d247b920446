/** The parts of the node that the status reports on. */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { SiblingComposer } from '../../execution/versions/sibling-composer.ts';
import type { UnsafeUpdates } from '../../leaderless/conflicts/unsafe-updates.ts';
import type { Groups } from '../../logged/groups.ts';
import type { InEpoch } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface StatusContext extends TimestampContext, InEpoch {
  /** See `Lane.n`. */
  readonly n: number;
  readonly readiness: PartitionReadiness;
  readonly plans: PlanCache;
  readonly inFlight: InFlightRequests;
  readonly siblings: SiblingComposer;
  readonly unsafeUpdates: UnsafeUpdates;
  readonly groups: Pick<Groups, 'report'>;
}

/** The parts of the node that the status reports on. */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { SiblingComposer } from '../../execution/versions/sibling-composer.ts';
import type { UnsafeUpdates } from '../../leaderless/conflicts/unsafe-updates.ts';
import type { Groups } from '../../logged/groups.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface StatusContext extends TimestampContext {
  /** That of the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
  /** See `Lane.n`. */
  readonly n: number;
  readonly readiness: PartitionReadiness;
  readonly plans: PlanCache;
  readonly inFlight: InFlightRequests;
  readonly siblings: SiblingComposer;
  readonly unsafeUpdates: UnsafeUpdates;
  readonly groups: Pick<Groups, 'report'>;
}

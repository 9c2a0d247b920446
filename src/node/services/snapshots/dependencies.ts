/** The parts of the node that snapshots use. */

import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { Links } from '../../cluster/peers/links.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import type { Capacity } from '../../execution/capacity/capacity.ts';
import type { Groups } from '../../logged/groups.ts';
import type { InEpoch, NodeContext } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface SnapshotsContext extends NodeContext, InEpoch {
  readonly links: Links;
  readonly policies: Pick<Policies, 'feed'>;
  readonly replica: Replica;
  readonly readiness: PartitionReadiness;
  readonly inFlight: InFlightRequests;
  readonly capacity: Capacity;
  readonly groups: Pick<Groups, 'unapplied' | 'lostMajorities'>;
}

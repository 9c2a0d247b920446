/** The parts of the node that the cache of large collections uses. */

import type { NodeId } from '../../../ports/transport.ts';
import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { LaneScope } from '../../../wire/messages.ts';
import type { Links } from '../../cluster/peers/links.ts';
import type { Lane } from '../../cluster/sites/lane.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';
import type { Collections } from './collections.ts';

/** Which nodes run a slot's commands. `logged/leader-directory.ts` implements and describes it. */
export interface GroupLeaders {
  leadersOf(scope: LaneScope, slot: number): readonly NodeId[];
  reportedLeaderOf(replicas: readonly NodeId[]): NodeId | undefined;
}

export interface CollectionsLane extends Lane {
  readonly node: Lane['node'] & {
    readonly links: Links;
    readonly replica: Replica;
    readonly readiness: PartitionReadiness;
    readonly inFlight: InFlightRequests;
  };
  readonly collections: Collections;
  readonly groups: { readonly directory: GroupLeaders };
}

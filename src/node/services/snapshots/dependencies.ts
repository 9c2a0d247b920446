/** The parts of the node that snapshots use. */

import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { Links } from '../../cluster/peers/links.ts';
import type { Capacity } from '../../execution/capacity/capacity.ts';
import type { Groups } from '../../logged/groups.ts';
import type { NodeContext } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface SnapshotsContext extends NodeContext {
  readonly links: Links;
  readonly replica: Replica;
  /** That of the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
  readonly readiness: PartitionReadiness;
  readonly inFlight: InFlightRequests;
  readonly capacity: Capacity;
  readonly groups: Pick<Groups, 'unapplied'>;
}

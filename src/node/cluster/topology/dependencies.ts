/** The parts of the node that the agreement on epochs uses. */

import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { InEpoch, NodeContext } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';
import type { Identity } from '../identity/identity.ts';
import type { Links } from '../peers/links.ts';

export interface TopologyContext extends NodeContext, InEpoch {
  readonly identity: Identity;
  readonly links: Links;
  readonly replica: Replica;
  /** See `Lane.n`. */
  readonly n: number;
  readonly readiness: PartitionReadiness;
  readonly inFlight: InFlightRequests;
}

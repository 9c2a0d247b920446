/** The parts of the node that the agreement on epochs uses. */

import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';
import type { TimestampContext } from '../identity/timestamps.ts';

export interface TopologyContext extends TimestampContext {
  /** That of the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
  /** See `Lane.n`. */
  readonly n: number;
  readonly readiness: PartitionReadiness;
  readonly inFlight: InFlightRequests;
}

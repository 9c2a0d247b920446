/** The parts of the node that the forwarding of a request uses. */

import type { Links } from '../../cluster/peers/links.ts';
import type { Lane } from '../../cluster/sites/lane.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface ForwardingLane extends Lane {
  readonly node: Lane['node'] & {
    readonly links: Links;
    readonly inFlight: InFlightRequests;
  };
}

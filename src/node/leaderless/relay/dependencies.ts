/** The parts of the node that the relay between sites uses. */

import type { SitePlansContext } from '../../cluster/sites/site-plans.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface RelayContext extends SitePlansContext {
  readonly inFlight: InFlightRequests;
}

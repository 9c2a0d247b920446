/** The parts of the node that the relay between sites uses. */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { SitePlansContext } from '../../cluster/sites/site-plans.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface RelayContext extends SitePlansContext {
  readonly plans: PlanCache;
  readonly inFlight: InFlightRequests;
}

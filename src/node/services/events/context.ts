/** The parts of the node that keyspace notifications use. */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';

export interface EventsContext extends TimestampContext {
  readonly plans: PlanCache;
}

/** The parts of the node that the change feed's service uses. */

import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import type { Groups } from '../../logged/groups.ts';
import type { InEpoch } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';
import type { StepScheduler } from '../../runtime/step-scheduler.ts';
import type { Throttle } from '../../runtime/throttle.ts';

export interface ChangesContext extends TimestampContext, InEpoch {
  readonly policies: Policies;
  readonly inFlight: InFlightRequests;
  readonly steps: StepScheduler;
  readonly throttle: Throttle;
  readonly groups: Pick<Groups, 'environment'>;
}

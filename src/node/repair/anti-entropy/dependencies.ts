/** The parts of the node that anti-entropy uses. */

import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { InEpoch } from '../../runtime/context.ts';
import type { Throttle } from '../../runtime/throttle.ts';

export interface RepairContext extends TimestampContext, InEpoch {
  readonly throttle: Throttle;
  readonly readiness: Pick<PartitionReadiness, 'mayBeCompared'>;
}

/** The parts of the node that anti-entropy uses. */

import type { Topology } from '../../../topology/topology.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Throttle } from '../../runtime/throttle.ts';

export interface RepairContext extends TimestampContext {
  /** That of the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
  readonly throttle: Throttle;
}

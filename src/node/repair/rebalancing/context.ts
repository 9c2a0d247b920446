/** The parts of the node that rebalancing uses. */

import type { Topology } from '../../../topology/topology.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Collections } from '../../execution/collections/collections.ts';
import type { Hints } from '../../execution/versions/hints.ts';
import type { Throttle } from '../../runtime/throttle.ts';

export interface RebalancingContext extends TimestampContext {
  /** That of the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
  readonly hints: Hints;
  readonly collections: Collections;
  readonly throttle: Throttle;
}

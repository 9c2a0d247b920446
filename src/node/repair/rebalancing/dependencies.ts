/** The parts of the node that rebalancing uses. */

import type { Replica } from '../../../replica/replica.ts';
import type { Identity } from '../../cluster/identity/identity.ts';
import type { Links } from '../../cluster/peers/links.ts';
import type { Collections } from '../../execution/collections/collections.ts';
import type { Hints } from '../../execution/hints.ts';
import type { InEpoch, NodeContext } from '../../runtime/context.ts';
import type { Throttle } from '../../runtime/throttle.ts';

export interface RebalancingContext extends NodeContext, InEpoch {
  readonly identity: Identity;
  readonly links: Links;
  readonly replica: Replica;
  readonly hints: Hints;
  readonly collections: Collections;
  readonly throttle: Throttle;
}

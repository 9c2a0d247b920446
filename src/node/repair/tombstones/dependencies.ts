/** The parts of the node that the collection of tombstones and dead parts uses. */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Hints } from '../../execution/hints.ts';
import type { SiblingComposer } from '../../execution/versions/sibling-composer.ts';
import type { QuorumLane } from '../../leaderless/quorum/dependencies.ts';
import type { Groups } from '../../logged/groups.ts';
import type { InEpoch } from '../../runtime/context.ts';
import type { Throttle } from '../../runtime/throttle.ts';

export interface TombstonesContext extends TimestampContext, InEpoch {
  readonly plans: PlanCache;
  readonly siblings: SiblingComposer;
  readonly throttle: Throttle;
  /** For quorum requests among all members. */
  readonly clusterLane: QuorumLane;
  readonly groups: Pick<Groups, 'unapplied' | 'directory'>;
  /** For `SiblingComposer.composeChange`. */
  readonly hints: Hints;
}

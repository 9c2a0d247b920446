/** The parts of a lane that the admission of a request and the choice of its path use. */

import type { Policies } from '../cluster/policies/policies.ts';
import type { UnsafeUpdates } from '../leaderless/conflicts/unsafe-updates.ts';
import type { LoggedLane } from '../logged/dependencies.ts';
import type { Groups } from '../logged/groups.ts';

export interface RequestLane extends LoggedLane {
  readonly node: LoggedLane['node'] & {
    readonly policies: Policies;
    readonly unsafeUpdates: UnsafeUpdates;
  };
  readonly groups: Pick<Groups, 'router' | 'bypass'>;
}

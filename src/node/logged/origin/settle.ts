/** Waits until the live, prompt replicas of every group that can commit have stored the rows of all its entries so far. */

import type { CodedError } from '../../../base/errors.ts';
import { type Environment, mayCommit } from '../environment.ts';

/** See `Groups.settleAll`. */
export function settleGroups(environment: Environment, done: (isSettled: boolean) => void): void {
  const groups = [...environment.layout.groups.values()].filter((group) => mayCommit(environment, group));
  const errors: (CodedError | undefined)[] = [];
  if (groups.length === 0) done(true);
  for (const group of groups)
    environment.control(group, { type: 'settle', count: 1, awaitsPromptMembers: true }, (error) => {
      if (errors.push(error) === groups.length) done(errors.every((each) => each === undefined));
    });
}

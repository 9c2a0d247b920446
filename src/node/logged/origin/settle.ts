/** Waits until the replicas of all groups have stored the rows of the entries so far. */

import type { CodedError } from '../../../base/errors.ts';
import type { Environment } from '../environment.ts';
import { mayCommit } from '../environment.ts';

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

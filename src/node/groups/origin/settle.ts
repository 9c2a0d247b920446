/** Waits until the replicas of all groups have stored the rows of the entries so far. */

import type { Environment } from '../environment.ts';
import type { Group } from '../layout.ts';

/** See `GroupsApi.settleAll`. */
export function settleGroups(environment: Environment, done: () => void): void {
  const { inFlight } = environment.context;
  let left = environment.layout.groups.size + 1;
  const settled = (): void => {
    if (--left === 0) done();
  };
  const settle = (id: number): void => {
    const group = environment.layout.groups.get(id);
    if (group === undefined || inFlight.closed || !mayCommit(environment, group)) {
      settled();
      return;
    }
    environment.control(group, { type: 'settle', count: 1, awaitsPromptMembers: true }, (error) => {
      if (error === undefined) settled();
      else settle(id);
    });
  };
  for (const id of environment.layout.groups.keys()) settle(id);
  settled();
}

function mayCommit(environment: Environment, group: Group): boolean {
  const { links } = environment.context;
  const able = group.candidates.filter(
    (member) => links.isLive(member) && environment.inabilityOf(member, group) === undefined,
  );
  return able.length >= group.quorum;
}

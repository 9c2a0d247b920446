/** Mutants of users and permissions. */

import type { Mutant } from './mutant.ts';

export const USER_MUTANTS: readonly Mutant[] = [
  {
    name: 'stale-permissions-served',
    description: 'a starting node serves clients before it has fetched the permission changes that it missed',
    patches: [
      {
        file: 'src/node/cluster/state/state-handler.ts',
        original: 'this.#catchUp = { done, beganAt: this.#context.now() };',
        mutated: 'done();',
      },
    ],
  },
  {
    name: 'pipeline-authorized-once',
    description: 'pipelined commands that are batched with an earlier one skip the permission check',
    patches: [
      {
        file: 'src/commands/pipeline-transactions.ts',
        original: 'return isPermitted(next) && isAlike(next)',
        mutated: 'return isAlike(next)',
      },
    ],
  },
];

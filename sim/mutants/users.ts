/** Mutants of users and permissions. */

import type { Mutant } from './mutant.ts';

export const USER_MUTANTS: readonly Mutant[] = [
  {
    name: 'later-change-of-user-wins',
    description: 'of two concurrent changes to a user, only the later one takes effect',
    patches: [
      {
        file: 'src/policy/policy-document.ts',
        original:
          'if (!isMultiValue(rule) || known.metadata === undefined || rule.metadata === undefined) return later;',
        mutated: 'if (rule !== known) return later;',
      },
    ],
  },
  {
    name: 'stale-permissions-served',
    description: 'a starting node serves clients before it has fetched the permission changes that it missed',
    patches: [
      {
        file: 'src/node/cluster/policies/policy-handler.ts',
        original: 'this.#catchUp = { done: caughtUp, deadline: this.#context.now() + peerWaitMs };',
        mutated: 'caughtUp();',
      },
    ],
  },
  {
    name: 'pipeline-authorized-once',
    description: 'pipelined commands that are batched with an earlier one skip the permission check',
    patches: [
      {
        file: 'src/commands/pipeline-batches.ts',
        original: 'return isPermitted(next) && isAlike(next)',
        mutated: 'return isAlike(next)',
      },
    ],
  },
];

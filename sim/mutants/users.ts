/** Mutants of users and permissions. */

import type { PlantedBug } from './mutant.ts';

export const USER_BUGS: readonly PlantedBug[] = [
  {
    name: 'later-change-of-user-wins',
    bug: 'of two concurrent changes to a user, only the later one takes effect',
    patches: [
      {
        file: 'src/coordinator/policy-document.ts',
        sound: 'if (!isJoined(rule) || known.note === undefined || rule.note === undefined) return later;',
        broken: 'if (rule !== known) return later;',
      },
    ],
  },
  {
    name: 'served-by-old-rights',
    bug: 'a starting node serves clients before it has fetched the permission changes that it missed',
    patches: [
      {
        file: 'src/node/policies/policy-handler.ts',
        sound: 'this.#learning = { done, deadline: this.#context.now() + companyMs };',
        broken: 'done();',
      },
    ],
  },
  {
    name: 'pipeline-asked-once',
    bug: 'pipelined commands that are batched with an earlier one skip the permission check',
    patches: [
      {
        file: 'src/commands/dispatcher.ts',
        sound:
          'if ((!isUpdate(next) && !isPlainRead(next) && !isScript(next)) || !isPermitted(next)) return false;',
        broken: 'if (!isUpdate(next) && !isPlainRead(next) && !isScript(next)) return false;',
      },
    ],
  },
];

/** Bugs of users and their rights. */

import type { PlantedBug } from './mutant.ts';

export const USER_BUGS: readonly PlantedBug[] = [
  {
    name: 'later-change-of-user-wins',
    bug: 'of two changes of a user made at the same time the later one alone counts',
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
    bug: 'a node that starts serves before it has asked the others what it missed',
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
    bug: 'commands that are carried out together with one before them are not put to the rights of their user',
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

/** Mutants of the client. */

import type { PlantedBug } from './mutant.ts';

export const CLIENT_BUGS: readonly PlantedBug[] = [
  {
    name: 'lock-taken-over',
    bug: 'a lock is acquired even if another client holds it',
    patches: [
      {
        file: 'client/lock.ts',
        sound: "{ key, word: 'ABSENT' }",
        broken: "{ key, word: 'GET' }",
      },
    ],
  },
];

/** Mutants of the client. */

import type { Mutant } from './mutant.ts';

export const CLIENT_MUTANTS: readonly Mutant[] = [
  {
    name: 'lock-taken-over',
    description: 'a lock is acquired even if another client holds it',
    patches: [
      {
        file: 'client/lock.ts',
        original: "{ key, word: 'ABSENT' }",
        mutated: "{ key, word: 'GET' }",
      },
    ],
  },
];

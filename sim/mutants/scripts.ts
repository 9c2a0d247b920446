/** Mutants of stored scripts. */

import type { Mutant } from './mutant.ts';

export const SCRIPT_MUTANTS: readonly Mutant[] = [
  {
    name: 'flushed-script-returns',
    description: 'a node that missed a flush passes its older scripts on to the others',
    patches: [
      {
        file: 'src/node/services/scripts/script-replication.ts',
        original: 'if (flushMark === this.#store.flushMark) {',
        mutated: '{',
      },
      {
        file: 'src/node/services/scripts/script-replication.ts',
        original: 'if (flushMark !== this.#store.flushMark) return;',
        mutated: '',
      },
    ],
  },
  {
    name: 'flushed-script-fetched',
    description: 'a node accepts a script from a peer that has not applied the last flush',
    patches: [
      {
        file: 'src/node/services/scripts/script-handler.ts',
        original: ' && answer.flushMark === this.#store.flushMark',
        mutated: '',
      },
    ],
  },
];

/** Mutants of stored scripts. */

import type { Mutant } from './mutant.ts';

export const SCRIPT_MUTANTS: readonly Mutant[] = [
  {
    name: 'flushed-script-returns',
    description: 'a node that missed a flush passes its older scripts on to the others',
    patches: [
      {
        file: 'src/policy/policy-document.ts',
        original: 'return mark !== undefined && compareRules(rule, mark) < 0;',
        mutated: 'return mark !== undefined && compareRules(rule, mark) < 0 && rule.node === mark.node;',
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

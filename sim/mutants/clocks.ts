/** Mutants of the recovery from wrong clocks (`docs/internals/clocks.md`). */

import type { Mutant } from './mutant.ts';

export const CLOCK_MUTANTS: readonly Mutant[] = [
  {
    name: 'clock-never-recovers',
    description: 'after a fast clock is corrected, writes are rejected for as long as it was ahead',
    patches: [
      {
        file: 'src/node/cluster/clocks/clock-recovery.ts',
        original: 'if (now - this.#behindSince < raiseDelayMs) return;',
        mutated: 'return;',
      },
    ],
  },
];

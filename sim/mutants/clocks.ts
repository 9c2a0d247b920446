/** Mutants of the recovery from wrong clocks (`docs/internals/clocks.md`). */

import type { PlantedBug } from './mutant.ts';

export const CLOCK_BUGS: readonly PlantedBug[] = [
  {
    name: 'clock-never-recovers',
    bug: 'after a fast clock is corrected, writes are rejected for as long as it was ahead',
    patches: [
      {
        file: 'src/node/clocks/clock-recovery.ts',
        sound: 'if (now - this.#behindSince < patienceMs || this.olderMember !== undefined) return;',
        broken: 'return;',
      },
    ],
  },
];

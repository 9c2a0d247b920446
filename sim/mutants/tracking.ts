/** Mutants of client-side caching that lose invalidations. */

import type { PlantedBug } from './mutant.ts';

const file = 'src/node/tracking/tracking-handler.ts';

export const TRACKING_BUGS: readonly PlantedBug[] = [
  {
    name: 'changes-missed-in-silence',
    bug: 'a node that missed invalidations while unreachable receives only later ones',
    patches: [{ file, sound: 'if (writer !== undefined) writeAnyChanged(writer);', broken: '' }],
  },
  {
    name: 'coordinator-tells-alone',
    bug: 'a replica sends invalidations only for the writes that it coordinates',
    patches: [
      {
        file: 'src/node/node.ts',
        sound: 'if (this.tracking.isWanted) this.tracking.rowChanged(rowKey, isDeleted);',
        broken:
          'if (this.tracking.isWanted && this.#flights.unanswered > 0) this.tracking.rowChanged(rowKey, false);',
      },
    ],
  },
  {
    name: 'returned-replica-unsaid',
    bug: 'caches are not invalidated when a replica returns after staler nodes served its reads',
    patches: [
      {
        file,
        sound: 'if (changes !== this.#readiness && now >= this.#readinessAt) {',
        broken: 'if (now < 0) {',
      },
    ],
  },
];

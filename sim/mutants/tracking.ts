/** Bugs of tracking: who keeps a value, and is not told that it is old. */

import type { PlantedBug } from './mutant.ts';

const file = 'src/node/tracking/tracking-handler.ts';

export const TRACKING_BUGS: readonly PlantedBug[] = [
  {
    name: 'changes-missed-in-silence',
    bug: 'a node that could not be told of changes for a while hears of later ones only',
    patches: [{ file, sound: 'if (writer !== undefined) writeAnyChanged(writer);', broken: '' }],
  },
  {
    name: 'coordinator-tells-alone',
    bug: 'a replica tells of the changes that it coordinates, and not of those that it hears of',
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
    bug: 'nobody is told when a replica answers again for which others answered, who knew less',
    patches: [
      {
        file,
        sound: 'if (changes !== this.#readiness && now >= this.#readinessAt) {',
        broken: 'if (now < 0) {',
      },
    ],
  },
];

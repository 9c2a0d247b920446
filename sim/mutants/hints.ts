/** Mutants of hinted handoff. */

import type { PlantedBug } from './mutant.ts';

export const HINT_BUGS: readonly PlantedBug[] = [
  {
    name: 'hint-deleted-unacknowledged',
    bug: 'a hint is deleted when its row is sent, before the target acknowledges it',
    patches: [
      {
        file: 'src/node/handoff/handoff.ts',
        sound: 'budget.spend(delivery.bytes);',
        broken: 'budget.spend(delivery.bytes); this.#options.book.forget(this.target, rowKey);',
      },
    ],
  },
  {
    name: 'hint-dropped',
    bug: 'hints are dropped on restart and when the hint limit is reached',
    patches: [
      {
        file: 'src/node/handoff/hint-registry.ts',
        sound: 'this.#loadedTo = to;',
        broken: `this.#loadedTo = to;
    for (const { key } of entries) this.forget(hintTarget(key), hintRowKey(key));`,
      },
      {
        file: 'src/node/handoff/hint-registry.ts',
        sound: 'this.refused++;',
        broken: 'this.refused++; return waiter.stored(undefined);',
      },
    ],
  },
  {
    name: 'unreadable-hint-dropped',
    bug: 'an unreadable hint is deleted, although it may be the only copy of its row',
    patches: [
      {
        file: 'src/node/handoff/hint-registry.ts',
        sound: 'if (row !== undefined || !isFullHint(value)) this.forget(id, rowKey);',
        broken: 'this.forget(id, rowKey);',
      },
    ],
  },
  {
    name: 'hint-floor-forgotten',
    bug: 'after a restart, a node accepts hints older than the time up to which it reported having none',
    patches: [
      {
        file: 'src/node/handoff/hints-closed.ts',
        sound: 'if (note === undefined) return true;',
        broken: 'return true;',
      },
    ],
  },
  {
    name: 'hint-of-gone-dropped',
    bug: 'hints for a member that will not own their rows are dropped instead of forwarded to the new replicas',
    patches: [
      { file: 'src/node/handoff/forwarding.ts', sound: 'if (row === null) {', broken: 'if (true) {' },
    ],
  },
];

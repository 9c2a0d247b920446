/** Mutants of client-side caching that lose invalidations. */

import type { Mutant } from './mutant.ts';

const file = 'src/node/services/tracking/tracking-handler.ts';

export const TRACKING_MUTANTS: readonly Mutant[] = [
  {
    name: 'copy-never-expires',
    description: 'a node serves its first copy of a hot key for as long as the key is hot',
    patches: [
      {
        file: 'src/node/leaderless/hot-copies.ts',
        original: 'if (at >= copy.refreshAt) this.#refresh(key, policy, copy, at);',
        mutated:
          'if (copy.readAt > 0) copy.readAt = at;\n    else if (at >= copy.refreshAt) this.#refresh(key, policy, copy, at);',
      },
    ],
  },
  {
    name: 'expired-collection-stays-cached',
    description: 'a node sets no timer for the expiry of a collection that a client caches',
    patches: [
      { file, original: 'this.#expires(key, values.nextExpiry);', mutated: 'this.#expires(key, 0);' },
    ],
  },
  {
    name: 'missed-invalidations-lost',
    description: 'a node that missed invalidations while unreachable receives only later ones',
    patches: [{ file, original: 'if (writer !== undefined) writeAnyChanged(writer);', mutated: '' }],
  },
  {
    name: 'only-coordinator-invalidates',
    description: 'a replica sends invalidations only for the writes that it coordinates',
    patches: [
      {
        file: 'src/node/assembly/row-changes.ts',
        original: 'if (services.tracking.isWanted) services.tracking.rowChanged(rowKey, isDeleted);',
        mutated:
          'if (services.tracking.isWanted && shared.inFlight.unanswered > 0) services.tracking.rowChanged(rowKey, false);',
      },
    ],
  },
  {
    name: 'no-invalidation-on-return',
    description: 'caches are not invalidated when a replica returns after staler nodes served its reads',
    patches: [
      {
        file,
        original: 'if (changes !== this.#readiness && now >= this.#readinessAt) {',
        mutated: 'if (now < 0) {',
      },
    ],
  },
];

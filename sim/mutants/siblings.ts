/** Bugs of keys whose concurrent writes are kept as siblings. */

import type { PlantedBug } from './mutant.ts';

export const SIBLING_BUGS: readonly PlantedBug[] = [
  {
    name: 'sibling-dropped',
    bug: 'of two rows of siblings a replica keeps the later and does not merge them',
    patches: [
      {
        file: 'src/replica/replica.ts',
        sound: 'const arrived = this.flushes.changes > 0',
        broken: `if (old !== undefined) return compareRowStamps(old, row) >= 0 ? old : row;
    const arrived = this.flushes.changes > 0`,
      },
    ],
  },
  {
    name: 'sibling-laid-blindly',
    bug: 'a replica lays a row of siblings over what it holds, as if it were a last-write-wins row',
    patches: [
      {
        file: 'src/replica/replica.ts',
        sound: 'if (isNews && !isSiblingsRow(row)) {',
        broken: 'if (isNews) {',
      },
    ],
  },
  {
    name: 'vector-pruned-early',
    bug: 'a version vector claims all writes up to now, also those that its replica has not heard of',
    patches: [
      {
        file: 'src/node/requests/quorum/vector-pruning.ts',
        sound: 'const horizon = replica.horizons.horizonOf(partition);',
        broken: 'const horizon = context.wall() - 1;',
      },
    ],
  },
  {
    name: 'sibling-context-ignored',
    bug: 'a write does not replace what its context says was seen',
    patches: [
      {
        file: 'src/node/shared/sibling-composer.ts',
        sound: 'if (bytes === undefined || bytes.length === 0) return CONTEXT_NONE;',
        broken: 'return CONTEXT_NONE;',
      },
    ],
  },
  {
    name: 'sibling-stand-in-continues',
    bug: 'a stand-in writes as the same actor again, though its hint was handed over',
    patches: [
      {
        file: 'src/node/shared/sibling-composer.ts',
        sound: 'if (isReplica) return this.#asReplica(context, vector, stamp);',
        broken: 'if (this.#aside >= 0) return this.#asReplica(context, vector, stamp);',
      },
    ],
  },
  {
    name: 'sibling-actor-unproved',
    bug: 'a node writes as the actor it is while it may have forgotten what that actor wrote',
    patches: [
      {
        file: 'src/node/shared/sibling-composer.ts',
        sound: 'const knowsAll = identity.isContinued && replica.rowsReplaced === 0;',
        broken: 'const knowsAll = true;',
      },
    ],
  },
  {
    name: 'sibling-not-noted',
    bug: 'nobody notes how far the siblings of a peer were seen, so nobody can tell it that its disk is an old copy',
    patches: [
      {
        file: 'src/node/shared/context.ts',
        sound: 'if (!isSiblingsRow(row)) return;',
        broken: 'return;',
      },
    ],
  },
  {
    name: 'sibling-sent-early',
    bug: 'a sibling is sent to others before it is durable where it was made',
    patches: [
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'if (this.#seen !== undefined && plan.selfIsReplica) {',
        broken: 'if (false) {',
      },
      // Who sends early says nothing of its disk by that.
      {
        file: 'src/node/shared/context.ts',
        sound: 'if (!isSiblingsRow(row)) return;',
        broken: 'return;',
      },
    ],
  },
  {
    name: 'sibling-on-lost-ground',
    bug: 'a replica that lost its rows writes siblings on the ground of what is left',
    patches: [
      {
        file: 'src/node/requests/writes.ts',
        sound:
          'const grounded = seen === undefined || context.readiness.mayAnswer(rowKeySlot(rowKey), false);',
        broken: 'const grounded = true;',
      },
    ],
  },
  {
    name: 'sibling-forgotten-early',
    bug: 'a row of siblings is forgotten with the first horizon that covers it',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        sound: 'mayForget(slot: number, row: Row): boolean {',
        broken: 'mayForget(slot, row) { return true;',
      },
    ],
  },
  {
    name: 'sibling-settled-returns',
    bug: 'values that were overwritten before the horizon are taken again from an old copy of a disk',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        sound: 'if (!isSiblingsRow(row)) return row;',
        broken: 'return row;',
      },
    ],
  },
];

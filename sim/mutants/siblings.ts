/** Mutants of keys whose concurrent writes are kept as siblings. */

import type { PlantedBug } from './mutant.ts';

export const SIBLING_BUGS: readonly PlantedBug[] = [
  {
    name: 'sibling-dropped',
    bug: 'a replica keeps the later of two sibling rows instead of merging them',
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
    bug: 'a replica overwrites its row with a sibling row, as if it were last-write-wins',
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
    bug: 'a version vector covers all writes up to now, including those that its replica has not received',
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
    bug: 'a write does not replace the versions that its context covers',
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
    bug: 'a fallback node reuses its actor id after its hint was handed off',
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
    bug: 'a node keeps its actor id although it may have lost writes made with that id',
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
    bug: 'nodes do not track the sibling counters of their peers, so a restored disk goes undetected',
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
    bug: 'a sibling is sent to other replicas before it is durable on its coordinator',
    patches: [
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'if (this.#seen !== undefined && plan.selfIsReplica) {',
        broken: 'if (false) {',
      },
      // A sibling that is sent early is no evidence of what the sender's disk holds.
      {
        file: 'src/node/shared/context.ts',
        sound: 'if (!isSiblingsRow(row)) return;',
        broken: 'return;',
      },
    ],
  },
  {
    name: 'sibling-on-lost-ground',
    bug: 'a replica that has lost data coordinates sibling writes based on its remaining rows',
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
    bug: 'a sibling row is collected at the first horizon that covers it',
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
    bug: 'values overwritten before the horizon are resurrected from an old disk image',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        sound: 'if (!isSiblingsRow(row)) return row;',
        broken: 'return row;',
      },
    ],
  },
];

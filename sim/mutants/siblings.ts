/** Mutants of keys whose concurrent writes are kept as siblings. */

import type { Mutant } from './mutant.ts';

export const SIBLING_MUTANTS: readonly Mutant[] = [
  {
    name: 'sibling-dropped',
    description: 'a replica keeps the later of two sibling rows instead of merging them',
    patches: [
      {
        file: 'src/replica/row-merger.ts',
        original: 'const arrived = this.#pipeline.flushes.withoutFlushed(',
        mutated:
          'if (old !== undefined) return compareRowTimestamps(old, row) >= 0 ? old : row;\n    const arrived = this.#pipeline.flushes.withoutFlushed(',
      },
    ],
  },
  {
    name: 'sibling-row-overwrites',
    description: 'a replica overwrites its row with a sibling row, as if it were last-write-wins',
    patches: [
      {
        file: 'src/replica/row-merger.ts',
        original: 'if (isAboveMark && !isSiblingsRow(row)) {',
        mutated: 'if (isAboveMark) {',
      },
    ],
  },
  {
    name: 'vector-pruned-early',
    description:
      'a version vector covers all writes up to now, including those that its replica has not received',
    patches: [
      {
        file: 'src/node/execution/versions/vector-pruning.ts',
        original: 'const horizon = replica.horizons.horizonOf(partition);',
        mutated: 'const horizon = lane.node.wall() - 1;',
      },
    ],
  },
  {
    name: 'sibling-context-ignored',
    description: 'a write does not replace the versions that its context covers',
    patches: [
      {
        file: 'src/node/execution/versions/sibling-composer.ts',
        original: 'if (bytes === undefined || bytes.length === 0) return CONTEXT_NONE;',
        mutated: 'return CONTEXT_NONE;',
      },
    ],
  },
  {
    name: 'sibling-fallback-reuses-actor',
    description: 'a fallback node reuses its actor id after its hint was handed off',
    patches: [
      {
        file: 'src/node/execution/versions/sibling-composer.ts',
        original: 'if (isReplica) return this.#asReplica(context, vector, timestamp);',
        mutated: 'if (this.#temporaryActor >= 0) return this.#asReplica(context, vector, timestamp);',
      },
    ],
  },
  {
    name: 'sibling-actor-unverified',
    description: 'a node keeps its actor id although it may have lost writes made with that id',
    patches: [
      {
        file: 'src/node/execution/versions/sibling-composer.ts',
        original: 'const knowsAll = identity.hasCompleteHistory && replica.rowsReplaced === 0;',
        mutated: 'const knowsAll = true;',
      },
    ],
  },
  {
    name: 'sibling-counters-untracked',
    description: 'nodes do not track the sibling counters of their peers, so a restored disk goes undetected',
    patches: [
      {
        file: 'src/node/cluster/identity/timestamps.ts',
        original: 'if (!isSiblingsRow(row)) return;',
        mutated: 'return;',
      },
    ],
  },
  {
    name: 'sibling-sent-early',
    description: 'a sibling is sent to other replicas before it is durable on its coordinator',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: 'this.#isLocalFirst && plan.selfIsReplica',
        mutated: 'false',
      },
      // A sibling that is sent early is no evidence of what the sender's disk holds.
      {
        file: 'src/node/cluster/identity/timestamps.ts',
        original: 'if (!isSiblingsRow(row)) return;',
        mutated: 'return;',
      },
    ],
  },
  {
    name: 'sibling-written-after-data-loss',
    description: 'a replica that has lost data coordinates sibling writes based on its remaining rows',
    patches: [
      {
        file: 'src/node/leaderless/writes.ts',
        original: 'plan.selfIsReplica && !lane.node.readiness.mayServeRead(slot, false)',
        mutated: 'false',
      },
    ],
  },
  {
    name: 'sibling-collected-early',
    description: 'a sibling row is collected at the first horizon that covers it',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        original: 'mayCollect(slot: number, row: Row): boolean {',
        mutated: 'mayCollect(slot, row) { return true;',
      },
    ],
  },
  {
    name: 'old-sibling-resurrected',
    description: 'values overwritten before the horizon are resurrected from an old disk image',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        original: 'if (!isSiblingsRow(row)) return row;',
        mutated: 'return row;',
      },
    ],
  },
];

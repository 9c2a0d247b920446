/** Mutants of anti-entropy and tombstone collection. */

import type { PlantedBug } from './mutant.ts';

export const REPAIR_BUGS: readonly PlantedBug[] = [
  {
    name: 'tree-not-marked',
    bug: 'every third change does not update the Merkle tree',
    patches: [
      {
        file: 'src/node/repair/repair-marks.ts',
        sound: 'this.#forest.mark(slot);',
        broken: `this.changes = (this.changes ?? 0) + 1;
    if (this.changes % 3 !== 0) this.#forest.mark(slot);`,
      },
    ],
  },
  {
    name: 'sync-skips-older',
    bug: 'anti-entropy pulls newer rows from the peer but never pushes its own',
    patches: [{ file: 'src/node/repair/exchange.ts', sound: 'this.#pushes.push(rowKey);', broken: '' }],
  },
  {
    name: 'horizon-not-caught-up',
    bug: 'a returning node keeps rows whose tombstones were collected elsewhere',
    patches: [
      { file: 'src/node/repair/exchange.ts', sound: 'if (drops.length === 0) return;', broken: 'return;' },
      {
        file: 'src/node/repair/asked.ts',
        sound: 'if (settledThere) bucket.drops.push({ key: rowKey, stamp: rowStamp(row).slice() });',
        broken: 'if (settledThere) return;',
      },
    ],
  },
  {
    name: 'tombstone-dropped-early',
    bug: 'the tombstone horizon advances without proof that all replicas are equal, and ignores pending hints',
    patches: [
      {
        file: 'src/node/tombstones/horizon-handler.ts',
        sound: 'const underway: Underway = {',
        broken: "round.step = 'commit';\n    const underway = {",
      },
      {
        file: 'src/node/tombstones/horizon-handler.ts',
        sound: 'const [lost] = topology.lost;',
        broken: 'const [lost] = [];',
      },
      {
        file: 'src/node/tombstones/horizon-handler.ts',
        sound: 'const away = peers.find((id) => !links.isLive(id));',
        broken: 'const away = undefined;',
      },
      {
        file: 'src/node/tombstones/horizon-handler.ts',
        sound: 'for (const { id: member } of this.#context.topology.members) {',
        broken: 'for (const { id: member } of []) {',
      },
      {
        file: 'src/node/tombstones/horizon-handler.ts',
        sound: 'if (isOurs) this.#raiseHorizon(partition, time);',
        broken: 'if (isOurs || partition < this.#table.partitionCount) this.#raiseHorizon(partition, time);',
      },
    ],
  },
  {
    name: 'fence-forgotten',
    bug: 'the tombstone fence is lost on restart, so older rows are accepted again',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        sound: 'this.raiseFence(partition, readU48(note, 0));',
        broken: '',
      },
    ],
  },
  {
    name: 'straggler-taken',
    bug: 'a row older than the tombstone fence is accepted like any other',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        sound: "if (time > this.#fences[slot >> this.#shift]!) return 'accept';",
        broken: "return 'accept';",
      },
    ],
  },
  {
    name: 'handed-row-refused',
    bug: 'a row older than the tombstone fence is rejected even in a read repair',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        sound: 'return ours > 0 && theirs >= ours;',
        broken: 'return false;',
      },
    ],
  },
];

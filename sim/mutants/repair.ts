/** Mutants of anti-entropy and tombstone collection. */

import type { Mutant } from './mutant.ts';

export const REPAIR_MUTANTS: readonly Mutant[] = [
  {
    name: 'tree-not-marked',
    description: 'every third change does not update the Merkle tree',
    patches: [
      {
        file: 'src/node/repair/anti-entropy/repair-marks.ts',
        original: 'this.#forest.mark(slot);',
        mutated: `this.changes = (this.changes ?? 0) + 1;
    if (this.changes % 3 !== 0) this.#forest.mark(slot);`,
      },
    ],
  },
  {
    name: 'sync-skips-older',
    description: 'anti-entropy pulls newer rows from the peer but never pushes its own',
    patches: [
      {
        file: 'src/node/repair/anti-entropy/exchange.ts',
        original: 'this.#pushes.push(rowKey);',
        mutated: '',
      },
    ],
  },
  {
    name: 'horizon-not-caught-up',
    description: 'a returning node keeps rows whose tombstones were collected elsewhere',
    patches: [
      {
        file: 'src/node/repair/anti-entropy/exchange.ts',
        original: 'if (drops.length === 0) return;',
        mutated: 'return;',
      },
      {
        file: 'src/node/repair/anti-entropy/decoded-requests.ts',
        original:
          'if (isBehindPeerHorizon) bucket.drops.push({ key: rowKey, timestamp: rowTimestamp(row).slice() });',
        mutated: 'if (isBehindPeerHorizon) return;',
      },
    ],
  },
  {
    name: 'tombstone-dropped-early',
    description:
      'the tombstone horizon advances without proof that all replicas are equal, and ignores pending hints',
    patches: [
      {
        file: 'src/node/repair/tombstones/horizon-handler.ts',
        original: 'const active: ActiveRound = {',
        mutated: "round.step = 'commit';\n    const active = {",
      },
      {
        file: 'src/node/repair/tombstones/horizon-handler.ts',
        original: 'const [lost] = topology.lost;',
        mutated: 'const [lost] = [];',
      },
      {
        file: 'src/node/repair/tombstones/horizon-handler.ts',
        original: 'const unavailable = peers.find((id) => !links.isLive(id));',
        mutated: 'const unavailable = undefined;',
      },
      {
        file: 'src/node/repair/tombstones/horizon-handler.ts',
        original: 'for (const { id: member } of this.#context.topology.members) {',
        mutated: 'for (const { id: member } of []) {',
      },
      {
        file: 'src/node/repair/tombstones/horizon-handler.ts',
        original: 'if (isOurs) this.#raiseHorizon(partition, time);',
        mutated: 'if (isOurs || partition < this.#table.partitionCount) this.#raiseHorizon(partition, time);',
      },
    ],
  },
  {
    name: 'fence-not-stored',
    description: 'the tombstone fence is lost on restart, so older rows are accepted again',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        original: 'this.raiseFence(partition, readU48(record, 0));',
        mutated: '',
      },
    ],
  },
  {
    name: 'late-row-accepted',
    description: 'a row older than the tombstone fence is accepted like any other',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        original: "if (time > this.#fences[slot >> this.#shift]!) return 'accept';",
        mutated: "return 'accept';",
      },
    ],
  },
  {
    name: 'read-repair-row-fenced',
    description: 'a row older than the tombstone fence is rejected even in a read repair',
    patches: [
      {
        file: 'src/replica/horizons.ts',
        original: 'return ours > 0 && theirs >= ours;',
        mutated: 'return false;',
      },
    ],
  },
  {
    name: 'horizon-adopted-despite-damage',
    description: 'a replica adopts the horizon of a peer that could not send a damaged row',
    patches: [
      {
        file: 'src/node/repair/anti-entropy/session.ts',
        original: 'outcome.unresolved + outcome.damaged > 0',
        mutated: 'outcome.unresolved > 0',
      },
    ],
  },
];

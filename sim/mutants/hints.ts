/** Mutants of hinted handoff. */

import type { Mutant } from './mutant.ts';

export const HINT_MUTANTS: readonly Mutant[] = [
  {
    name: 'hint-deleted-unacknowledged',
    description: 'a hint is deleted when its row is sent, before the target acknowledges it',
    patches: [
      {
        file: 'src/node/leaderless/handoff/handoff.ts',
        original: 'budget.spend(delivery.bytes);',
        mutated: 'budget.spend(delivery.bytes); this.#options.registry.delete(this.target, rowKey);',
      },
    ],
  },
  {
    name: 'hint-dropped',
    description: 'hints are dropped on restart and when the hint limit is reached',
    patches: [
      {
        file: 'src/node/leaderless/handoff/hint-registry.ts',
        original: 'this.#loadedTo = to;',
        mutated:
          'this.#loadedTo = to;\n    for (const { key } of entries) this.delete(hintTarget(key), hintRowKey(key));',
      },
      {
        file: 'src/node/leaderless/handoff/hint-registry.ts',
        original: 'this.rejected++;',
        mutated: 'this.rejected++; return waiter.stored(undefined);',
      },
    ],
  },
  {
    name: 'unreadable-hint-dropped',
    description: 'an unreadable hint is deleted, although it may be the only copy of its row',
    patches: [
      {
        file: 'src/node/leaderless/handoff/hint-registry.ts',
        original: 'if (row !== undefined || !isFullHint(value)) this.delete(id, rowKey);',
        mutated: 'this.delete(id, rowKey);',
      },
    ],
  },
  {
    name: 'hint-watermark-not-stored',
    description:
      'after a restart, a node accepts hints older than the time up to which it reported having none',
    patches: [
      {
        file: 'src/node/leaderless/handoff/hint-watermark.ts',
        original: 'if (record === undefined) return true;',
        mutated: 'return true;',
      },
    ],
  },
  {
    name: 'hint-not-forwarded',
    description:
      'hints for a member that will not own their rows are dropped instead of forwarded to the new replicas',
    patches: [
      {
        file: 'src/node/leaderless/handoff/hint-forwarder.ts',
        original: 'if (row === null) {',
        mutated: 'if (true) {',
      },
    ],
  },
];

/** Mutants of snapshots that lose an acknowledged write or show half a transaction (`sim/workloads/backups.ts`). */

import type { Mutant } from './mutant.ts';

const reader = 'src/node/services/snapshots/partition-reader.ts';

export const SNAPSHOT_MUTANTS: readonly Mutant[] = [
  {
    name: 'snapshot-without-hold',
    description: 'each node starts its snapshot at another instant',
    patches: [
      {
        file: 'src/node/services/snapshots/local-snapshots.ts',
        original: 'replica.holds.add(snapshot);',
        mutated: '',
      },
    ],
  },
  {
    name: 'hold-ignores-round-trip',
    description: 'the nodes resume their writes before a distant one has started its snapshot',
    patches: [
      {
        file: 'src/node/services/snapshots/local-snapshots.ts',
        original: ' + this.#roundTripMsOf(id)',
        mutated: '',
      },
    ],
  },
  {
    name: 'replaced-value-left-out',
    description: 'a snapshot has neither value of a key that a load is replacing',
    patches: [
      {
        file: 'src/node/services/snapshots/local-snapshots.ts',
        original: 'replaced.get(entry.key)',
        mutated: 'undefined',
      },
    ],
  },
  {
    name: 'snapshot-shares-memtable',
    description: 'a snapshot shows later writes',
    patches: [{ file: 'src/engine/storage.ts', original: 'log.memtable.copy()', mutated: 'log.memtable' }],
  },
  {
    name: 'snapshot-of-one-replica',
    description: 'a snapshot ignores the rows that only later replicas hold',
    patches: [{ file: reader, original: '!equalBytes(digests[at]!, digest)', mutated: 'false' }],
  },
  {
    name: 'snapshot-without-hints',
    description: 'a snapshot misses writes that only fallback nodes hold',
    patches: [{ file: reader, original: 'isFullHint(value)', mutated: 'false' }],
  },
  {
    name: 'snapshot-without-records',
    description: 'a snapshot misses committed writes that are not applied yet',
    patches: [{ file: reader, original: 'this.#pendingRows.filter(inRange)', mutated: '[]' }],
  },
  {
    name: 'string-ahead-of-collection',
    description: "a transaction's strings are sent before its collections are durable",
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: 'request.isLocalFirst === true',
        mutated: 'false',
      },
    ],
  },
  {
    name: 'hint-quota-splits-transaction',
    description: 'a fallback node at its quota stores some rows of a transaction',
    patches: [
      {
        file: 'src/node/leaderless/handoff/hint-registry.ts',
        original: 'target.admission.admits(slot, hasRoom)',
        mutated: 'hasRoom',
      },
    ],
  },
];

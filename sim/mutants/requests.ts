/** Mutants of reads and writes: quorums, read repair and reported outcomes. */

import { type Mutant, mutant } from './mutant.ts';

export const REQUEST_MUTANTS: readonly Mutant[] = [
  mutant(
    'update-from-nothing',
    'an update takes a key for absent that only fallback nodes have answered for',
    'src/node/leaderless/updates/quorum-source.ts',
    '!wasAuthoritative || !read.includesLocalReplica',
    'false',
  ),
  mutant(
    'count-at-first-replica',
    'the first live replica of a partition counts its keys, even if it is behind',
    'src/node/services/keyspace/cluster-count.ts',
    'group && this.#ranking.get(group.id)',
    'undefined',
  ),
  {
    name: 'quorum-write-one-short',
    description: 'a write returns after W-1 acknowledgements',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: '      needed,\n      quorumOf(',
        mutated: '      Math.max(1, needed - 1),\n      quorumOf(',
      },
    ],
  },
  {
    name: 'quorum-read-one-short',
    description: 'a read returns after R-1 replies',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-read.ts',
        original: 'quorumOf(r, length)',
        mutated: 'Math.max(1, quorumOf(r, length) - 1)',
      },
    ],
  },
  {
    name: 'strict-counts-hint',
    description: 'a write with a strict quorum counts acknowledgements from fallback nodes',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: 'this.#sloppy = !policy.strict;',
        mutated: 'this.#sloppy = true;',
      },
    ],
  },
  {
    name: 'repair-skipped',
    description: 'read repair is skipped',
    patches: [
      { file: 'src/node/leaderless/quorum/quorum-read.ts', original: 'this.#repairAfter();', mutated: '' },
      {
        file: 'src/node/leaderless/quorum/quorum-read.ts',
        original: 'if (isTooFarAhead(lane.node, timestamp)) return;',
        mutated: 'return;',
      },
    ],
  },
  {
    name: 'repair-not-blocking',
    description: 'a linearizable read returns before its result is stored on enough replicas',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-read.ts',
        original: 'const linearizable = hasStrictQuorumOverlap(this.policy, lane.n) && !this.#isRepair;',
        mutated: 'const linearizable = false;',
      },
    ],
  },
  {
    name: 'write-without-timestamp-query',
    description: 'a linearizable write does not first query the greatest timestamp',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: 'const needsTimestampRead = !hasRead && (isStrict || isOutside);',
        mutated: 'const needsTimestampRead = false;',
      },
    ],
  },
  {
    name: 'fail-after-send',
    description: 'a write that was sent but missed its quorum is reported as not applied',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: 'return !this.#failIfUnreachable(reachable, others);',
        mutated: 'return true;',
      },
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original:
          'for (const peer of this.#tracker.plan.targets) if (peer !== self) this.#sendTo(peer, row);',
        mutated: `for (const peer of this.#tracker.plan.targets) if (peer !== self) this.#sendTo(peer, row);
    if (this.#tracker.state === 'impossible') {
      const { waiting, needed } = this.#tracker;
      this.#answer(quorumError(this.#lane, 'write', 1 + waiting.length, needed, 'fail'));
    }`,
      },
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: "const outcome = isDefinite ? 'fail' : 'unknown';",
        mutated: "const outcome = 'fail';",
      },
    ],
  },
  {
    name: 'shared-read-stale',
    description: 'a read joins an in-flight read that started in an earlier iteration',
    patches: [
      {
        file: 'src/node/leaderless/reads.ts',
        original: 'if (this.#shared.size > 0) this.#shared = new Map();',
        mutated: '',
      },
    ],
  },
];

/** Mutants of eviction (`sim/workloads/eviction.ts`, `sim/studies/memory-cache.ts`). */

import { type Mutant, mutant } from './mutant.ts';

const evictions = 'src/node/services/eviction/evictions.ts';
const flush = 'src/node/services/eviction/tombstone-flush.ts';
const sweep = 'src/node/services/eviction/victim-sweep.ts';

export const EVICTION_MUTANTS: readonly Mutant[] = [
  mutant(
    'full-while-catching-up',
    'a replica that replays evicted values announces that it is full',
    'src/node/services/eviction/evictor.ts',
    'isReceivingHints || this.#context.groups.report.catchingUpCount > 0',
    'false',
  ),
  mutant(
    'restore-stops-at-limit',
    'the leader refuses load steps that their allowance covers',
    'src/commands/load/transaction.ts',
    'args[0]!.length > DEADLINE_BYTES',
    'false',
  ),
  mutant(
    'restore-ignores-excess',
    'a load step with any allowance is written, however full its replicas are',
    'src/node/execution/capacity/capacity.ts',
    'full.excessBytes + bytes > allowed',
    'false',
  ),
  {
    name: 'protected-prefix-evicted',
    description: 'NOEVICT is ignored',
    patches: [{ file: sweep, original: 'policies.mayEvict(rowKeyUserKey(rowKey))', mutated: 'true' }],
  },
  {
    name: 'persistent-key-evicted',
    description: 'a volatile policy evicts keys without a TTL',
    patches: [{ file: sweep, original: 'isVolatileOnly && rowExpireAt(header) === 0', mutated: 'false' }],
  },
  {
    name: 'evicted-without-tombstone',
    description: 'each replica drops rows by itself, so that an older version returns from another',
    patches: [
      { file: evictions, original: 'if (mayDropRow(this.#context, rowKey) &&', mutated: 'if (true &&' },
    ],
  },
  {
    name: 'evicted-with-new-timestamp',
    description: 'an eviction supersedes later writes that the replica has not seen',
    patches: [
      {
        file: evictions,
        original: 'evictionTombstone(rowKey, evicted, fence)',
        mutated: 'evictionTombstone(rowKey, evicted, Math.max(fence, context.identity.hlc.time))',
      },
    ],
  },
  {
    name: 'eviction-reported-by-all',
    description: 'every replica publishes the evicted event',
    patches: [{ file: evictions, original: 'isLive && plans.of(slot).primary === self', mutated: 'isLive' }],
  },
  {
    name: 'tombstones-never-flushed',
    description: 'a memory cache refuses writes once tombstones have filled its memory',
    patches: [{ file: flush, original: 'share >= flushShare &&', mutated: 'false &&' }],
  },
  {
    name: 'protected-prefix-flushed',
    description: 'a memory cache flushes itself although a prefix has NOEVICT',
    patches: [{ file: flush, original: '!this.#deps.policies.hasProtectedPrefix', mutated: 'true' }],
  },
  {
    name: 'persistent-key-flushed',
    description: 'a memory cache flushes itself under a volatile policy',
    patches: [{ file: flush, original: "capacity.limit.policy.startsWith('allkeys')", mutated: 'true' }],
  },
];

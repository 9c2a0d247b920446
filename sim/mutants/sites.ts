/** Mutants of a cluster with several sites (`sim/plans/site-plan.ts`). */

import type { Mutant } from './mutant.ts';

const counter = 'src/rows/counter.ts';
const outages = 'src/node/logged/origin/outages.ts';
const shareCounts = '({ since }: Share): boolean => isCountable && compareReadings(since, baseAt) >= 0';

export const SITE_MUTANTS: readonly Mutant[] = [
  {
    name: 'majority-per-site',
    description: 'linearizable keys are decided by a majority of the own site',
    patches: [
      {
        file: 'src/node/requests/lane-choice.ts',
        original: "scopeOf(clusterLane, policy) === 'site'",
        mutated: 'true',
      },
    ],
  },
  {
    name: 'read-quorum-of-one-site',
    description: 'a linearizable read asks only R replicas, although a write needs a majority of all sites',
    patches: [{ file: 'src/quorum/plan.ts', original: '!isStretched || !policy.strict', mutated: 'true' }],
  },
  {
    name: 'horizon-per-site',
    description: 'tombstones are collected once the replicas of one site agree',
    patches: [
      {
        file: 'src/node/repair/tombstones/horizon-handler.ts',
        original: '.filter((id) => id !== self);',
        mutated: '.filter((id) => id !== self && topology.siteOf(id) === topology.siteOf(self));',
      },
    ],
  },
  {
    name: 'home-ignored',
    description: 'each site runs the updates of a key that has a home',
    patches: [
      {
        file: 'src/node/cluster/sites/site-plans.ts',
        original: 'return this.#homeOf(key) ?? this.#first;',
        mutated: 'return this.#first;',
      },
    ],
  },
  {
    name: 'counter-latest-wins',
    description: 'of concurrent counters, only the last one counts',
    patches: [
      { file: counter, original: 'const all = writes.map(', mutated: 'const all = writes.slice(-1).map(' },
    ],
  },
  {
    name: 'counter-shares-added',
    description: 'the shares of concurrent counters are added, although they overlap',
    patches: [{ file: counter, original: 'const shares = latestShares(', mutated: 'const shares = (' }],
  },
  {
    name: 'counter-greater-total',
    description: 'the greater total of a site wins, instead of the later one',
    patches: [
      {
        file: counter,
        original: 'compareReadings(b.last, a.last)',
        mutated: 'Number(BigInt(b.total) - BigInt(a.total))',
      },
      { file: counter, original: 'compareReadings(share.last, before.last) > 0', mutated: 'false' },
    ],
  },
  {
    name: 'counter-tied-to-base',
    description: 'a counter that is created has a base, as if it had been assigned',
    patches: [
      {
        file: counter,
        original: '    ...old,\n',
        mutated: '...old, baseAt: before.value === undefined ? now : old.baseAt,',
      },
    ],
  },
  {
    name: 'counter-outlives-set',
    description: 'shares count although they began before the base was assigned',
    patches: [{ file: counter, original: shareCounts, mutated: '() => true' }],
  },
  {
    name: 'counter-compared-by-last-increment',
    description: 'a share counts if its last increment follows the base',
    patches: [
      { file: counter, original: shareCounts, mutated: '({ last }) => compareReadings(last, baseAt) >= 0' },
    ],
  },
  {
    name: 'expiry-rewrites-value',
    description: 'a change of the expiry writes the string again, and so wins over an earlier DEL or SET',
    patches: [{ file: counter, original: 'site !== undefined && !isCountable', mutated: '!isCountable' }],
  },
  {
    name: 'expiry-ignores-partition',
    description: 'in one site, a change of the expiry writes the string again although writes may be unseen',
    patches: [
      {
        file: 'src/node/execution/transactions/transaction-view.ts',
        original: 'unseenWrites.mayExist',
        mutated: 'false',
      },
    ],
  },
  {
    name: 'eviction-becomes-base',
    description: 'the tombstone of an eviction becomes the base of a concurrent counter',
    patches: [
      {
        file: 'src/rows/siblings.ts',
        original: 'isEvictionTombstone(row) ? evictedMark',
        mutated: 'false ? evictedMark',
      },
    ],
  },
  {
    name: 'counter-not-evicted',
    description: 'a volatile policy does not evict counters',
    patches: [
      {
        file: 'src/node/execution/transactions/evict-key.ts',
        original: 'view.removeCounter(key)',
        mutated: 'false',
      },
    ],
  },
  {
    name: 'deadline-not-extended-between-sites',
    description:
      'a linearizable request between sites ends at its first deadline, although a majority is live',
    patches: [
      {
        file: outages,
        original: 'if (mayExtend &&',
        mutated: 'if (false &&',
      },
    ],
  },
  {
    name: 'deadline-extended-after-overflow',
    description: 'a request between sites is retried although a send queue has overflowed',
    patches: [{ file: outages, original: 'links.frames.overflowedAt < request.startedAt', mutated: 'true' }],
  },
];

/** Mutants of a cluster with several sites (`sim/site-plan.ts`). */

import type { Mutant } from './mutant.ts';

export const SITE_MUTANTS: readonly Mutant[] = [
  {
    name: 'majority-per-site',
    description: 'linearizable keys are decided by a majority of the own site',
    patches: [
      {
        file: 'src/node/node.ts',
        original: 'this.#isLinearizable(key, options) ? this.#whole.requests : site.requests',
        mutated: 'site.requests',
      },
    ],
  },
  {
    name: 'read-quorum-of-one-site',
    description: 'a linearizable read asks only R replicas, although a write needs a majority of all sites',
    patches: [
      { file: 'src/coordinator/plan.ts', original: '!isStretched || !policy.strict', mutated: 'true' },
    ],
  },
  {
    name: 'horizon-per-site',
    description: 'tombstones are collected once the replicas of one site agree',
    patches: [
      {
        file: 'src/node/tombstones/horizon-handler.ts',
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
        file: 'src/node/sites/site-plans.ts',
        original: 'return this.#homeOf(key) ?? this.#first;',
        mutated: 'return this.#first;',
      },
    ],
  },
];

/** Ordinary plans combine their features. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  drawFeatures,
  EXCLUSIONS,
  FEATURES,
  type Feature,
  ordinaryBias,
} from '../../../sim/plans/features.ts';
import { drawPlan, hasDefaultSettings, type Plan } from '../../../sim/plans/plan.ts';

/** Recognises each feature in the finished plan, so that a step which drops one is noticed. */
const isIn: Readonly<Record<Feature, (plan: Plan) => boolean>> = {
  defaults: hasDefaultSettings,
  split: ({ isSplit }) => isSplit === true,
  sites: ({ sites }) => sites !== undefined,
  eviction: ({ eviction }) => eviction !== undefined,
  transfers: ({ transfers }) => transfers !== undefined,
  backups: ({ backups }) => backups !== undefined,
  expiry: ({ ops }) => ops.some(({ kind }) => kind === 'expire'),
  churn: ({ churn }) => churn !== undefined && churn.changes.length > 0,
  parts: ({ parts, ops }) => parts !== undefined && ops.some(({ kind }) => kind === 'collection'),
  failover: ({ failover }) => failover !== undefined,
  partialOutage: ({ hasPartialOutage }) => hasPartialOutage === true,
  siblings: ({ siblings }) => siblings !== undefined,
  leaderless: ({ leaderless }) => leaderless === true,
  processes: ({ pairs }) => pairs !== undefined,
  state: ({ stateChanges }) => stateChanges !== undefined,
  replacement: ({ churn }) => churn?.changes.some(({ kind }) => kind === 'absence') === true,
  changes: ({ changes }) => changes !== undefined,
  flushes: ({ ops }) => ops.some(({ kind }) => kind === 'flush'),
};

describe('ordinary plans', () => {
  const plans = Array.from({ length: 400 }, (_, at) => drawPlan(at + 1));

  it('have every pair of features within 400 seeds, except the excluded pairs', () => {
    for (const [at, one] of FEATURES.entries()) {
      for (const other of FEATURES.slice(at + 1)) {
        const isExcluded = EXCLUSIONS.some((pair) => pair.includes(one) && pair.includes(other));
        const occurs = plans.some((plan) => isIn[one](plan) && isIn[other](plan));
        assert.equal(occurs, !isExcluded, `${one} and ${other}`);
      }
    }
  });

  it('have default settings in about half of the seeds: on three nodes, on more, with sites, and with a power loss of all', () => {
    const defaults = plans.filter(hasDefaultSettings);
    assert.ok(defaults.length > 170 && defaults.length < 250, `${defaults.length} of 400`);
    const count = (test: (plan: Plan) => boolean): number => defaults.filter(test).length;
    assert.ok(count(({ nodes }) => nodes === 3) >= 40);
    assert.ok(count(({ nodes, n }) => nodes >= 5 && n === 3) >= 40);
    assert.ok(count(({ sites }) => sites !== undefined) >= 10);
    const losesAll = ({ nodes, faults }: Plan): boolean =>
      nodes >= 3 && new Set(faults.flatMap(({ kind, node }) => (kind === 'power' ? node : []))).size >= nodes;
    assert.ok(count(losesAll) >= 5);
  });

  it('have every eviction policy, faults of whole sites, homes, and snapshots that are abandoned', () => {
    assert.equal(new Set(plans.flatMap(({ eviction }) => eviction?.limit.policy ?? [])).size, 7);
    assert.ok(plans.some(({ faults }) => faults.some(({ isOfSites }) => isOfSites)));
    assert.ok(plans.some(({ sites }) => sites?.home !== undefined));
    assert.ok(plans.some(({ backups }) => backups?.awaitsLeases));
  });

  it('keep the features of their seed when others are forced on', () => {
    const forced = ['sites', 'eviction', 'transfers', 'failover'] as const;
    const excluded = EXCLUSIONS.map(([, dropped]) => dropped);
    for (let seed = 1; seed <= 30; seed++) {
      const plan = drawPlan(seed, ordinaryBias(seed, forced));
      for (const name of forced) assert.ok(isIn[name](plan), `seed ${seed} lacks ${name}`);
      for (const name of drawFeatures(seed))
        assert.ok(
          drawFeatures(seed, forced).has(name) || excluded.includes(name),
          `seed ${seed} lost ${name}`,
        );
    }
  });
});

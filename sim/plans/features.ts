/**
 * The features of an ordinary plan. Each is drawn independently for each seed, so a sweep covers every combination that
 * `EXCLUSIONS` allows. Faults are most likely where two features meet.
 */

import { Prng } from '../../src/base/prng.ts';
import { type CollectionBias, FAMILIES, smallParts } from './collection-plan.ts';
import type { PlanBias, Stress } from './plan-bias.ts';
import { drawLayout, nodeCountOf } from './site-plan.ts';
import { LONG_OUTAGE } from './stress-plan.ts';

/** The probability of each feature, before exclusions. Sites make a run two to three times as expensive. */
export const FEATURE_SHARES = {
  defaults: 0.5,
  sites: 0.12,
  eviction: 0.25,
  transfers: 0.33,
  backups: 0.16,
  expiry: 0.3,
  churn: 0.3,
  parts: 0.22,
  failover: 0.2,
  partialOutage: 0.15,
  siblings: 0.6,
  flushes: 0.3,
  leaderless: 0.35,
  processes: 0.4,
  split: 0.5,
  state: 0.45,
  replacement: 0.15,
  changes: 0.25,
} as const;

export type Feature = keyof typeof FEATURE_SHARES;

export const FEATURES = Object.keys(FEATURE_SHARES) as readonly Feature[];

/** The pairs that no plan has. If a seed draws both features, it keeps the first. */
export const EXCLUSIONS: readonly (readonly [kept: Feature, dropped: Feature, reason: string])[] = [
  ['defaults', 'siblings', 'the default policy is `PC/EC`'],
  ['defaults', 'leaderless', 'the default policy is `PC/EC`'],
  ['defaults', 'split', 'the default mode is `atomic`'],
  ['transfers', 'split', 'P14 needs the mode `atomic`'],
  ['transfers', 'siblings', 'a transaction with such a key is split by slot, so P14 does not apply'],
  ['failover', 'siblings', 'P13 applies only where the last write wins'],
  ['failover', 'flushes', 'P13 allows a flush to end as UNKNOWN'],
  ['backups', 'flushes', 'a flush would delete the transactions that a snapshot must contain'],
  ['failover', 'leaderless', 'P13 needs the log'],
  ['siblings', 'leaderless', 'siblings never use the log'],
  ['failover', 'replacement', 'P13 allows a single fault, which is brief'],
  ['replacement', 'processes', 'an absence names one node, but the cluster replaces only whole machines'],
  ['churn', 'processes', 'a planned change names one node, but its request would apply to the whole machine'],
  ['sites', 'processes', 'the layout of sites counts nodes'],
];

/** @param forced features that the plan has whatever its seed draws */
export function drawFeatures(seed: number, forced: readonly Feature[] = []): ReadonlySet<Feature> {
  const prng = new Prng(seed ^ 0xfea7);
  const features = new Set([...FEATURES.filter((name) => prng.chance(FEATURE_SHARES[name])), ...forced]);
  for (const [kept, dropped] of EXCLUSIONS) if (features.has(kept)) features.delete(dropped);
  return features;
}

/** The features that a liveness plan can have. */
export const LIVENESS_FEATURES: readonly Feature[] = ['defaults', 'churn', 'transfers', 'changes'];

/** Returns the bias of a liveness plan. Most have transactions and scripts across groups. */
export function livenessBias(seed: number, forced: readonly Feature[] = []): PlanBias {
  const prng = new Prng(seed ^ 0x6a11);
  const churn = prng.chance(0.25) || forced.includes('churn');
  const transfers = prng.chance(0.7) || forced.includes('transfers');
  const defaults = prng.chance(FEATURE_SHARES.defaults) || forced.includes('defaults');
  const split = !defaults && !transfers && prng.chance(FEATURE_SHARES.split);
  const changeFeed = drawFeatures(seed, forced).has('changes');
  return {
    liveness: { churn },
    defaults,
    split,
    transfers,
    changeFeed,
    pipelines: true,
    ops: 0,
    faultFree: true,
  };
}

/** Returns the bias that gives a seed its ordinary plan. Every third is a liveness plan, unless a forced feature excludes that. */
export function ordinaryBias(seed: number, forced: readonly Feature[] = []): PlanBias {
  if (seed % 3 === 2 && forced.every((name) => LIVENESS_FEATURES.includes(name)))
    return livenessBias(seed, forced);
  const features = drawFeatures(seed, forced);
  const [churn, parts, isFailover] = [features.has('churn'), features.has('parts'), features.has('failover')];
  const prng = new Prng(seed ^ 0x517e);
  // A site survives the failure of a node only with three replicas.
  const layout = drawLayout(prng, isFailover ? 3 : 1);
  const sites = { ...layout, roundTripMs: prng.pick([2, 20, 80, 150, 300]) };
  const size = features.has('sites') ? { nodes: nodeCountOf(sites), n: sites.n } : undefined;
  const isBusy = (['sites', 'eviction', 'transfers', 'backups'] as const).some((name) => features.has(name));
  return {
    isVaried: true,
    pipelines: true,
    defaults: features.has('defaults'),
    split: features.has('split'),
    // These bound the cost of a run. Ticks are half of the events of one with sites.
    ...(isBusy ? { ops: prng.pick([60, 100, 200]) } : {}),
    ...(features.has('sites') ? { tickMs: 20 } : {}),
    churn,
    eviction: features.has('eviction'),
    transfers: features.has('transfers'),
    backups: features.has('backups'),
    changeFeed: features.has('changes'),
    expiry: features.has('expiry'),
    partialOutage: features.has('partialOutage'),
    processes: features.has('processes'),
    siblings: features.has('siblings'),
    leaderless: features.has('leaderless'),
    flushes: features.has('flushes'),
    state: features.has('state'),
    ...(parts || prng.chance(1 / 3) ? { collections: drawCollections(seed, parts) } : {}),
    // Only more nodes than replicas can lose some slots and keep others.
    ...(features.has('partialOutage') ? { nodes: [3, 4, 5, 5, 5] } : {}),
    // A sole node evicts in a way of its own.
    ...(features.has('eviction') ? { nodes: [1, 1, 1, 2, 3, 3, 3, 4, 5] } : {}),
    ...(features.has('replacement') ? replacementBias(churn) : {}),
    ...(size === undefined ? {} : { sites, nodes: [size.nodes], n: size.n }),
    ...(isFailover ? { failover: { churn, parts, ...size } } : {}),
    // Lists cannot have siblings, and eviction may remove the lists.
    blockedClients:
      new Prng(seed ^ 0xb10d).chance(0.5) &&
      !(['siblings', 'eviction'] as const).some((name) => features.has(name)),
    ...stressBias(new Prng(seed ^ 0x57e6), features),
  };
}

/** The cluster needs a spare member, and the run must outlast a replacement and a return. */
function replacementBias(hasRequests: boolean): PlanBias {
  const requests: PlanBias = hasRequests
    ? { changeKinds: ['join', 'join', 'weight', 'cancel'] }
    : { changes: [0, 0] };
  return {
    churn: true,
    absences: true,
    nodes: [3, 4, 5, 5, 5],
    durationMs: 18_000,
    tickMs: 20,
    ops: 200,
    ...requests,
  };
}

/** Each variation of `stress-plan.ts`, with its probability in a plan that has none of the features that it excludes. */
const STRESSES: readonly (readonly [Stress, share: number, excluded: readonly Feature[]])[] = [
  ['long-outage', 0.2, ['failover', 'replacement', 'sites', 'eviction', 'backups', 'siblings', 'leaderless']],
  ['long-commands', 0.12, ['failover', 'eviction', 'backups']],
  ['large-values', 0.2, ['sites', 'eviction', 'backups', 'siblings', 'flushes']],
  ['policy-changes', 0.3, ['failover', 'eviction', 'siblings', 'flushes']],
  [
    'slow-retention',
    0.1,
    [
      'failover',
      'sites',
      'eviction',
      'backups',
      'transfers',
      'churn',
      'replacement',
      'siblings',
      'leaderless',
    ],
  ],
  ['large-strings', 0.2, ['failover', 'sites', 'eviction', 'backups']],
  ['pending-entries', 0.15, ['failover', 'sites', 'eviction', 'backups']],
];

function stressBias(prng: Prng, features: ReadonlySet<Feature>): PlanBias {
  const [stress] =
    STRESSES.find(
      ([, share, excluded]) => prng.chance(share) && !excluded.some((name) => features.has(name)),
    ) ?? [];
  if (stress === undefined) return {};
  if (stress === 'large-strings' || stress === 'pending-entries') return { stress };
  // These faults need no other, and most show best without.
  if (stress !== 'long-outage') return { stress, ...(prng.chance(0.4) ? { faultFree: true } : {}) };
  const flush = features.has('flushes') ? 0.04 : 0;
  return { ...LONG_OUTAGE, opKinds: { ...LONG_OUTAGE.opKinds, flush } };
}

/** Two thirds of the workloads re-add elements. With parts, even small collections are split, and some have a minimal cache. */
function drawCollections(seed: number, hasParts: boolean): CollectionBias {
  const prng = new Prng(seed ^ 0x9a27);
  const reAddShare = prng.pick([0, 0.2, 0.6]);
  if (!hasParts) return { reAddShare };
  const parts = smallParts(seed, prng.pick([60, 200]));
  if (prng.chance(0.6)) return { parts, reAddShare };
  // Collections evict each other only if they have the same coordinator.
  return { parts: { ...parts, cachedBytesMax: 1 }, families: FAMILIES, reAddShare };
}

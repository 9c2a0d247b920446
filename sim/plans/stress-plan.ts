/** Variations that reach the limits of ordinary plans: long outages, long commands, large values, policy changes and long logs. */

import type { Prng } from '../../src/base/prng.ts';
import type { FaultKind, PlanFault } from '../faults/faults.ts';
import { smallParts } from './collection-plan.ts';
import type { PlanBias, Stress } from './plan-bias.ts';
import { type LargeValuesPlan, lastRequestMsOf, type Plan } from './plan-types.ts';

/** `PA/EC` unless the plan has default settings, and requests that outlast the outage. */
export const LONG_OUTAGE: PlanBias = {
  stress: 'long-outage',
  nodes: [3, 4, 5, 5, 5, 6],
  n: 3,
  r: 2,
  w: 2,
  strict: false,
  durationMs: 10_000,
  tickMs: 20,
  ops: 200,
  faults: [0, 4],
  opKinds: { read: 2, write: 1, incr: 2, setnx: 0.2 },
};

export function withStress(prng: Prng, plan: Plan, stress: Stress): Plan {
  if (stress === 'long-outage') {
    const outage = withLongOutage(prng, plan);
    // The chunks of a string could mix only while updates fall back.
    return plan.seed % 3 === 0 ? withStress(prng, outage, 'large-strings') : outage;
  }
  // The workloads of the others do not read their keys at every node to find damaged rows.
  if (plan.faults.some(({ kind }) => kind === 'rot' || kind === 'decay')) return plan;
  switch (stress) {
    case 'long-commands':
      return withLongCommands(prng, plan);
    case 'large-values':
      return withLargeValues(prng, plan);
    case 'large-strings':
      return withLargeStrings(plan);
    case 'pending-entries':
      return { ...plan, pendingEntries: true, parts: plan.parts ?? smallParts(plan.seed, 100) };
    case 'policy-changes':
      return withPolicyChanges(prng, plan);
    case 'slow-retention':
      // A log drops entries four times a second. It then gains them faster, and still drops them all during recovery.
      return { ...plan, droppedEntriesMax: Math.ceil(plan.ops.length / 50) };
  }
}

/** Takes several nodes away, one after another, until the others have declared them down. Under `PA/EC`, updates then fall back. */
function withLongOutage(prng: Prng, plan: Plan): Plan {
  const kinds: readonly FaultKind[] = ['crash', 'stop', 'freeze', 'isolate'];
  const first = prng.below(plan.nodes);
  const endMs = prng.between(6000, 7000);
  const outage = Array.from(
    { length: Math.max(1, plan.nodes - prng.pick([2, 2, 3])) },
    (_, at): PlanFault => {
      const node = (first + at) % plan.nodes;
      const atMs = prng.between(300, 1500);
      return {
        atMs,
        forMs: endMs - atMs + prng.below(300),
        kind: prng.pick(kinds),
        node,
        peer: node,
        amount: 0,
      };
    },
  );
  // The end of a short fault would restart or thaw these nodes.
  const others = plan.faults.filter(
    ({ atMs, node }) => atMs < endMs && !outage.some((one) => one.node === node),
  );
  return { ...plan, faults: [...others, ...outage].sort((a, b) => a.atMs - b.atMs) };
}

/** A member that is isolated for so many milliseconds has been marked down for a while. */
export const LONG_ISOLATION_MS = 7000;

/**
 * Half of the plans with faults also isolate a member for long, and `sim/workloads/policy-changes.ts` aims a change at
 * the end of that.
 */
function withPolicyChanges(prng: Prng, plan: Plan): Plan {
  const policyChanges = prng.between(1, 3);
  if (plan.faults.length === 0 || plan.nodes < 3 || prng.chance(0.5)) return { ...plan, policyChanges };
  const node = prng.below(plan.nodes);
  const isolation = {
    atMs: 0,
    forMs: LONG_ISOLATION_MS,
    kind: 'isolate',
    node,
    peer: node,
    amount: 0,
  } as const;
  return { ...plan, policyChanges, faults: [isolation, ...plan.faults] };
}

function withLongCommands(prng: Prng, plan: Plan): Plan {
  const longCommands = Array.from({ length: prng.between(1, 2) }, () => ({
    atMs: prng.below(Math.ceil(lastRequestMsOf(plan) / 2) + 1),
    forMs: prng.pick([1000, 2500, 4900]),
  }));
  // No command may take half of the margin.
  return { ...plan, longCommands, maintenance: { ...plan.maintenance, horizonMarginMs: 30_000 } };
}

function withLargeStrings(plan: Plan): Plan {
  const parts = { ...(plan.parts ?? smallParts(plan.seed, 100)), stringBytes: 200 };
  return { ...plan, largeStrings: true, parts };
}

function withLargeValues(prng: Prng, plan: Plan): Plan {
  const patterns: readonly LargeValuesPlan['pattern'][] =
    plan.failover === undefined ? ['swaps', 'pipelines', 'pages'] : ['swaps'];
  return {
    ...plan,
    largeValues: { pattern: prng.pick(patterns) },
    disk: { ...plan.disk, logBytes: 1024 * 1024 },
    maintenance: { ...plan.maintenance, handoffBytesPerSecond: 10_000_000 },
  };
}

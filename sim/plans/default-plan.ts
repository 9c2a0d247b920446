/** Plans with the product's default settings: `PC/EC`, the durability `always`, the mode `atomic` and the compact ring. */

import type { Prng } from '../../src/base/prng.ts';
import type { PlanFault } from '../faults/faults.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { PlanBias } from './plan-bias.ts';
import { finalTimeoutMsOf, lastRequestMsOf, type Plan, raceWindowMsOf } from './plan-types.ts';
import { withRoomForLoans } from './transfer-plan.ts';

/** Keeps the features of a bias, and replaces its settings. N is 3, unless the layout of sites or a liveness plan has another. */
export function withDefaultSettings(bias: PlanBias): PlanBias {
  const { r: _r, w: _w, failover, liveness, ...kept } = bias;
  const n = bias.n ?? 3;
  return {
    nodes: [1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 5, 7],
    ...kept,
    ...{ n, strict: true, durability: 'always', split: false, siblings: false, leaderless: false },
    ...(failover === undefined ? {} : { failover: { n, ...failover, preset: 'PC/EC' } }),
    ...(liveness === undefined ? {} : { liveness: { ...liveness, preset: 'PC/EC' } }),
  };
}

/** In half of the plans with unrestricted faults, several nodes or all lose power at once. They return one by one. */
export function withPowerLosses(prng: Prng, plan: Plan): Plan {
  if (plan.faults.length === 0 || plan.failover !== undefined || prng.chance(0.5)) return plan;
  const machines = plan.clocks.length;
  const count = prng.chance(0.5) ? machines : prng.between(Math.min(2, machines), machines);
  const first = prng.below(machines);
  const atMs = prng.below(Math.ceil(lastRequestMsOf(plan)) + 1);
  const losses = Array.from({ length: count }, (_, at): PlanFault => {
    const node = (first + at) % machines;
    return {
      atMs,
      forMs: prng.between(1, prng.pick([50, 1000])),
      kind: 'power',
      node,
      peer: node,
      amount: 0,
    };
  });
  return { ...plan, faults: [...plan.faults, ...losses].sort(byTime) };
}

/** Adds the workload of `sim/workloads/pipelines.ts`. Where collections have parts, its strings have chunks. */
export function withPipelineClients(plan: Plan): Plan {
  const parts = plan.parts === undefined ? {} : { parts: { ...plan.parts, stringBytes: 200 } };
  // Where every request must succeed, it may wait for several flushes and listings, which lock their databases.
  const requestTimeoutMs = Math.max(plan.requestTimeoutMs, isFaultFree(plan) ? finalTimeoutMsOf(plan) : 0);
  return { ...withRoomForLoans({ ...plan, requestTimeoutMs }), ...parts, hasPipelines: true };
}

/** In a plan with flushes and faults, three more flushes lose their node's links within a few round trips, and so end in doubt. */
export function withInterruptedFlushes(prng: Prng, plan: Plan): Plan {
  if (plan.faults.length === 0 || !plan.ops.some(({ kind }) => kind === 'flush')) return plan;
  const ops = [...plan.ops];
  const faults = [...plan.faults];
  for (let left = 3; left > 0; left--) {
    const node = prng.below(plan.nodes);
    const atMs = prng.below(Math.ceil(lastRequestMsOf(plan)) + 1);
    const sentMs = Math.max(0, atMs - prng.unit() * raceWindowMsOf(plan));
    ops.push({ atMs: Math.round(sentMs * 1000) / 1000, node, kind: 'flush', key: 0 });
    faults.push({ atMs, forMs: prng.between(1200, 2500), kind: 'isolate', node, peer: node, amount: 0 });
  }
  return { ...plan, ops: ops.sort(byTime), faults: faults.sort(byTime) };
}

function byTime(a: { readonly atMs: number }, b: { readonly atMs: number }): number {
  return a.atMs - b.atMs;
}

/**
 * Plans in which the repair of a large collection is interrupted.
 *
 * One replica is isolated while the collection grows, and no hints are kept for it. Anti-entropy then sends it the rows a few at a
 * time, and the links break again after the first part, which often arrives before the head. The whole cluster is then down for
 * longer than any timer of the part cleaner, and the replica restarts alone with what it has.
 */

import type { Prng } from '../../src/base/prng.ts';
import type { PlanFault } from '../faults/faults.ts';
import { type CollectionBias, drawCollectionOps, FAMILIES } from './collection-plan.ts';
import { inTimeOrder } from './command-plan.ts';
import type { Plan } from './plan-types.ts';

/** Virtual time passes at no cost while no process runs. */
const outageMs = 15 * 60_000;
/**
 * How long the replica then runs alone, in milliseconds. The background scan of its rows pauses for 30 s
 * between passes.
 */
const aloneMs = 32_000;
/** Time allowed for the replica's repair to start, in milliseconds. */
const repairMs = 1500;

/** Returns true if writes can succeed while one replica is isolated, and the members stay the same. */
export function mayInterruptRepair({ parts, faults, churn, n, w }: Plan): boolean {
  return parts !== undefined && faults.length > 0 && churn === undefined && w < n;
}

export function withInterruptedRepair(prng: Prng, plan: Plan): Plan {
  const durationMs = Math.ceil(Math.max(...plan.ops.map(({ atMs }) => atMs)));
  const node = prng.below(plan.nodes);
  const bias: CollectionBias = { families: [prng.pick(FAMILIES)], ops: 30, operations: ['add'] };
  const adds = drawCollectionOps(prng, { nodes: plan.nodes, durationMs, bias })
    .filter(({ collection }) => collection!.operation === 'add')
    .map((op) => (op.node === node ? { ...op, node: (node + 1) % plan.nodes } : op));
  // The other faults end first, since they restart processes.
  const outageAtMs = Math.max(
    durationMs + repairMs,
    ...plan.faults.map(({ atMs, forMs }) => atMs + forMs + 50),
  );
  const fault = { node, peer: node, amount: 0 };
  const faults: PlanFault[] = [
    { ...fault, kind: 'isolate', atMs: 0, forMs: durationMs },
    ...plan.faults,
    { ...fault, kind: 'isolate-in-repair', atMs: durationMs, forMs: 2 * outageMs },
    { ...fault, kind: 'outage', atMs: outageAtMs, forMs: outageMs, amount: aloneMs },
  ];
  return {
    ...plan,
    // Drift would add up to seconds during the outage.
    clocks: plan.clocks.map((clock) => ({ ...clock, driftPpm: 0 })),
    maintenance: { ...plan.maintenance, hintBytesMax: 1, repairMessageBytes: prng.pick([1, 400]) },
    faults: faults.sort((a, b) => a.atMs - b.atMs),
    ops: inTimeOrder([...plan.ops.filter(({ kind }) => kind !== 'collection'), ...adds]),
  };
}

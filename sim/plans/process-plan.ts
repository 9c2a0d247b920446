/** Plans in which some machines run two processes. Those share a clock, and often fail together. */

import type { Prng } from '../../src/base/prng.ts';
import { memberIdOf } from '../../src/ring/machines.ts';
import type { FaultKind } from '../faults/faults.ts';
import type { Plan } from './plan-types.ts';

const machineFaults: readonly FaultKind[] = ['crash', 'stop', 'freeze'];

/** Returns the id of a node: `a`, `a~2`, `b` and so on. Ids sort as their nodes do. */
export function idOfNode(node: number, pairs = 0): string {
  const isPaired = node < 2 * pairs;
  const machine = String.fromCharCode(0x61 + (isPaired ? node >> 1 : node - pairs));
  return memberIdOf(machine, isPaired ? 1 + (node & 1) : 1);
}

/** Pairs as many nodes as leave N machines. */
export function withProcesses(prng: Prng, plan: Plan): Plan {
  const pairs = Math.min(plan.nodes - plan.n, plan.nodes >> 1);
  if (pairs === 0) return plan;
  const clocks = plan.clocks.map((clock, node) => (node < 2 * pairs ? plan.clocks[node & ~1]! : clock));
  const faults = plan.faults.flatMap((fault) => {
    const isShared = fault.kind === 'clock-jump' || (machineFaults.includes(fault.kind) && prng.chance(0.7));
    return isShared && fault.node < 2 * pairs ? [fault, { ...fault, node: fault.node ^ 1 }] : [fault];
  });
  return { ...plan, pairs, clocks, faults };
}

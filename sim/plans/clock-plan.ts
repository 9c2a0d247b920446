/** Plans in which one clock, most clocks or all clocks are wrong by days, and are then corrected. */

import type { Prng } from '../../src/base/prng.ts';
import { hasLargeClockJumps, type PlanFault } from '../faults/faults.ts';
import type { Plan, PlanOp } from './plan-types.ts';

const dayMs = 86_400_000;

/** The clocks of all affected machines jump within this window, in milliseconds. */
const spreadMs = 200;

export function withWrongDate(prng: Prng, plan: Plan): Plan {
  const machines = plan.clocks.length;
  const count = prng.pick([1, (machines >> 1) + 1, machines, machines]);
  const errorMs = prng.pick([1, 1, 3, -1]) * dayMs;
  const durationMs = Math.max(...plan.ops.map(({ atMs }) => atMs));
  const fromMs = prng.below(Math.ceil(durationMs / 2));
  const untilMs = fromMs + spreadMs + prng.between(100, 3000);
  const first = prng.below(machines);
  const faults: PlanFault[] = [...plan.faults];
  for (let i = 0; i < count; i++) {
    const node = (first + i) % machines;
    const { skewMs } = plan.clocks[node]!;
    const jump = { kind: 'clock-jump', forMs: 0, node, peer: node } as const;
    faults.push(
      { ...jump, atMs: fromMs + prng.below(spreadMs), amount: skewMs + errorMs },
      { ...jump, atMs: untilMs + prng.below(spreadMs), amount: skewMs },
    );
  }
  return { ...plan, faults: faults.sort((a, b) => a.atMs - b.atMs) };
}

/**
 * Returns true if wrong clocks affect which siblings and collection elements survive, through expiry, a flush
 * or a last-write-wins write.
 */
export function dependsOnWrongClocks(plan: Plan): boolean {
  const usesTime = ({ kind, plain, collection }: PlanOp): boolean =>
    kind === 'expire' || kind === 'flush' || plain === true || collection?.ttlMs !== undefined;
  return hasLargeClockJumps(plan) && plan.ops.some(usesTime);
}

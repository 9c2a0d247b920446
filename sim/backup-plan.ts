/** The variation of a plan that adds transactions and snapshots (`backups.ts`). */

import type { Prng } from '../src/base/prng.ts';
import type { Plan } from './plan-types.ts';

/** A flush would delete the transactions. */
export function mayTakeBackups({ ops }: Plan): boolean {
  return !ops.some(({ kind }) => kind === 'flush');
}

export function withBackups(prng: Prng, plan: Plan): Plan {
  const backups = {
    forMs: Math.max(0, ...plan.ops.map(({ atMs }) => atMs)),
    transactions: prng.pick([20, 60, 120]),
    snapshots: prng.pick([3, 6, 12]),
    awaitsLeases: prng.chance(0.2),
  };
  return { ...plan, backups };
}

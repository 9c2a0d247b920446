/** The variation of a plan that adds transactions and snapshots (`sim/workloads/backups.ts`). */

import type { Prng } from '../../src/base/prng.ts';
import { lastRequestMsOf, type Plan } from './plan-types.ts';

export function withBackups(prng: Prng, plan: Plan): Plan {
  const backups = {
    forMs: lastRequestMsOf(plan),
    transactions: prng.pick([20, 60, 120]),
    snapshots: prng.pick([3, 6, 12]),
    awaitsLeases: prng.chance(0.2),
  };
  return { ...plan, backups };
}

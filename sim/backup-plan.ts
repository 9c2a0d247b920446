/** The variation of a plan that adds transactions and snapshots (`backups.ts`). */

import type { Prng } from '../src/base/prng.ts';
import { isDiskSlow } from './oracles/fault-free.ts';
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
  // A slow disk stores a few KiB a second. Writing and deleting the pre-images of overlapping snapshots, 25 of its WAL
  // files, would keep it busy beyond the time limit of recovery.
  const disk = isDiskSlow(plan.disk) ? { ...plan.disk, logBytes: 16 * 1024 } : plan.disk;
  return { ...plan, disk, backups };
}

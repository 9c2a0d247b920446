/** The variation of a plan that adds a size limit, and a cache that exceeds it (`sim/workloads/eviction.ts`). */

import type { Prng } from '../../src/base/prng.ts';
import { EVICTION_POLICIES } from '../../src/node/api/eviction.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import { smallParts } from './collection-plan.ts';
import type { PlanBias } from './plan-bias.ts';
import type { Plan } from './plan-types.ts';

/** More than the other workloads store, so that their writes are never refused. */
const bytesMax = 64 * 1024;

export function withEviction(prng: Prng, plan: Plan, { sites, isVaried }: PlanBias): Plan {
  // Each site stores every key.
  const nodes = sites === undefined ? plan.nodes : Math.max(...sites.sizes);
  const hasSmallKeys = isVaried === true && plan.siblings === undefined;
  const policies = EVICTION_POLICIES.filter((policy) => policy !== 'noeviction');
  // The transactions of the backup workload store up to 45 KiB.
  const scale = plan.backups === undefined ? 1 : 2;
  const eviction = {
    limit: { bytesMax: scale * bytesMax, policy: prng.pick(policies) },
    // Long enough for horizons to pass some of the keys.
    forMs: Math.max(plan.maintenance.lingerMs, ...plan.ops.map(({ atMs }) => atMs)),
    keys: Math.ceil((scale * prng.pick([40, 60]) * nodes) / plan.n),
    valueBytes: Math.floor(bytesMax / 12),
    ...(isVaried && prng.chance(0.7) ? { isSilent: true } : {}),
    ...(hasSmallKeys ? { hasSmallKeys } : {}),
  };
  // The values are larger than the smallest WAL files, each of which takes dozens of disk operations to flush.
  const disk = { ...plan.disk, logBytes: 64 * 1024 };
  const requestTimeoutMs = Math.max(plan.requestTimeoutMs, isFaultFree({ ...plan, disk }) ? 3000 : 0);
  const horizons = hasSmallKeys ? { horizonIntervalMs: 1000, horizonMarginMs: 1000 } : {};
  const maintenance = { ...plan.maintenance, ...horizons, handoffBytesPerSecond: 10_000_000 };
  const parts = plan.parts ?? (prng.chance(0.5) ? smallParts(plan.seed, 200) : undefined);
  const ops = plan.ops.map((op) => (op.padBytes === undefined ? op : { ...op, padBytes: op.padBytes % 100 }));
  return {
    ...plan,
    ops,
    disk,
    requestTimeoutMs,
    maintenance,
    ...(parts === undefined ? {} : { parts }),
    eviction,
  };
}

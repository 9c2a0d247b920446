/** Identifies fault-free plans, which the oracles check more strictly. */

import type { Plan } from '../plans/plan-types.ts';

/** Returns true if the plan has no faults, and nothing slow enough to look like one. */
export function isFaultFree(plan: Plan): boolean {
  return (
    plan.faults.length === 0 &&
    plan.liveness === undefined &&
    plan.longCommands === undefined &&
    !plan.churn?.changes.some(
      ({ kind }) => kind.startsWith('remove') || kind === 'replace' || kind === 'absence',
    ) &&
    plan.network.tailShare === 0 &&
    !isDiskSlow(plan) &&
    plan.requestsMax > 100 &&
    plan.network.queueFramesMax > 100
  );
}

/**
 * One update batch of a busy collection fills such a small WAL file. The next write then waits for a memtable
 * flush and value-log garbage collection, which take dozens of disk operations. Such writes were measured at
 * 350 ms, and a request may need several.
 */
function isDiskSlow({ disk: { delayMeanUs, logBytes }, requestTimeoutMs }: Plan): boolean {
  return logBytes <= 4096 && (delayMeanUs > 2000 || (delayMeanUs === 2000 && requestTimeoutMs < 350));
}

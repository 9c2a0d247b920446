/** Identifies fault-free plans, which the oracles check more strictly. */

import { isDiskSlow, type Plan } from '../plans/plan-types.ts';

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
    !mayTimeOutOnDisk(plan) &&
    plan.requestsMax > 100 &&
    plan.network.queueFramesMax > 100
  );
}

/** With such small WAL files, even a disk that is not slow was measured to delay a write by 350 ms. */
function mayTimeOutOnDisk({ disk, requestTimeoutMs }: Plan): boolean {
  return disk.logBytes <= 4096 && disk.delayMeanUs === 2000 && requestTimeoutMs < 350;
}

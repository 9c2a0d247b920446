/** Runs in which nothing goes wrong: more is asked of them. */

import type { DiskProfile } from '../disk.ts';
import type { Plan } from '../plan.ts';

/** Nothing goes wrong, and nothing is slow enough to look like it. */
export function isCalm(plan: Plan): boolean {
  return (
    plan.faults.length === 0 &&
    !plan.churn?.changes.some(({ kind }) => kind === 'remove' || kind === 'replace') &&
    plan.network.tailShare === 0 &&
    !isDiskSlow(plan.disk) &&
    plan.requestsMax > 100 &&
    plan.network.queueFramesMax > 100
  );
}

/**
 * One round of a busy collection fills so short a log, and the next write waits for its flush and for cleaning: for some dozen
 * operations of the disk. Writes were seen to take 350 ms there, and a request may need several.
 */
function isDiskSlow({ delayMeanUs, logBytes }: DiskProfile): boolean {
  return delayMeanUs > 2000 && logBytes <= 4096;
}

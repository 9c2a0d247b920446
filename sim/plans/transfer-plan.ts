/** The variation of a plan that adds transactions over several slots (`sim/workloads/transfers.ts`). */

import type { Prng } from '../../src/base/prng.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import { lastRequestMsOf, type Plan } from './plan-types.ts';

export function withTransfers(prng: Prng, plan: Plan): Plan {
  const transfers = {
    forMs: lastRequestMsOf(plan),
    accounts: prng.pick([2, 3, 5, 8]),
    requests: prng.pick(plan.liveness === undefined ? [40, 100, 200] : [40, 60, 100]),
    singleShare: prng.pick([0.2, 0.5, 0.9]),
    // A loan must outlast a batch, or the wide leader would spend its time borrowing the same slots.
    loanIdleMs: Math.max(prng.pick([30, 300, 60_000]), (25 * plan.disk.delayMeanUs) / 1000),
  };
  return { ...withRoomForLoans(plan), transfers };
}

/** Raises the limits that requests across groups would exceed. */
export function withRoomForLoans(plan: Plan): Plan {
  // Each epoch restarts the wide leader's batch, and it fetches the collections of lent slots one tiny part at a time. If
  // every request must succeed nevertheless, it gets the product's default timeout.
  const isSlow = isFaultFree(plan) && (plan.churn ?? plan.backups ?? plan.parts) !== undefined;
  // While loans come and go, a read across groups can take 170 network delays.
  const { delayMinUs, delayMeanUs } = plan.network;
  const contendedMs = isFaultFree(plan) ? Math.ceil((250 * (delayMinUs + delayMeanUs)) / 1000) : 0;
  const requestTimeoutMs = Math.max(plan.requestTimeoutMs, contendedMs, isSlow ? 3000 : 0);
  // The loans and reads of one transfer are several requests, and so are the returns that follow it.
  const requestsMax = Math.max(plan.requestsMax, 16);
  return { ...plan, requestTimeoutMs, requestsMax };
}

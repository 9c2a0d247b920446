/**
 * A fault is invisible to the clients of other nodes while a majority of the replicas remains.
 *
 * - In every run, no read answers `UNKNOWN`.
 * - In a failover plan with one fault at a time, no request to a node that can work fails, and none with a request id at any node.
 *   Nor does any fall back.
 * - In a failover plan, a node runs updates without a majority only after faults have taken one away for most of a second.
 */

import type { Fallback } from '../monitors/fallbacks.ts';
import { REJOIN_MS } from '../plans/failover-plan.ts';
import { isReadOnly } from '../workloads/workload.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';
import { isFailureExcused } from './service.ts';

/** A node waits a second for a majority. Ticks and clock drift make that a little less. */
const fallbackAfterMs = 950;

export function checkFailover(run: RunRecord): Finding[] {
  const { plan, history, fallbacks } = run;
  const texts = history
    .filter((op) => isReadOnly(op) && op.code === 'UNKNOWN')
    .map((op) => `${describeOp(op)} writes nothing, but answered UNKNOWN`);
  for (const op of plan.failover === 'single' ? history : []) {
    if (op.outcome !== 'ok' && (op.hasId || !isFailureExcused(run, op)))
      texts.push(`with one fault at a time, ${describeOp(op)} returned ${op.outcome} ${op.code}`);
  }
  const updates = fallbacks.filter(({ kind, isSplit }) => kind === 'update' || isSplit);
  const early = plan.failover === undefined ? undefined : updates.find((one) => !hasWaited(run, one));
  if (early !== undefined) texts.push(`a majority may have been about to return, but ${early.text}`);
  if (plan.failover === 'single' && fallbacks.length > 0)
    texts.push(`with one fault at a time, ${fallbacks[0]!.text}`);
  return texts.map((text) => ({ oracle: 'failover', text }));
}

/** Returns true if the node lacked a majority both a second or more before the fallback, and during that last second. */
function hasWaited({ plan, lackedMajority }: RunRecord, { node, at }: Fallback): boolean {
  // A member that is back needs some time until it votes again.
  const lacked = (fromMs: number, untilMs: number): boolean =>
    lackedMajority(node, at - 1000 * (fromMs + REJOIN_MS), at - 1000 * untilMs);
  return lacked(plan.requestTimeoutMs, fallbackAfterMs) && lacked(fallbackAfterMs, 0);
}

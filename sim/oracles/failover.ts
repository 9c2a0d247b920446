/**
 * A fault is invisible to the clients of other nodes while a majority of the replicas remains.
 *
 * - In every run, no read answers `UNKNOWN`.
 * - In a failover plan with one fault at a time, no request to a surviving node fails, and none with a request id at any node.
 *   Nor does any fall back.
 * - In a failover plan, a node runs updates without a majority only after faults have taken one away for most of a second.
 *
 * A node whose process ended while it was leaving may answer `TRYAGAIN`.
 */

import { machineOf } from '../../src/ring/machines.ts';
import type { Fallback } from '../monitors/fallbacks.ts';
import type { OpRecord } from '../monitors/history.ts';
import { faultEndMs, REJOIN_MS } from '../plans/failover-plan.ts';
import { type Plan, startMsOf } from '../plans/plan-types.ts';
import { idOfNode } from '../plans/process-plan.ts';
import { isReadOnly } from '../workloads/workload.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

/** A node waits a second for a majority. Ticks and clock drift make that a little less. */
const fallbackAfterMs = 950;

export function checkFailover({ plan, history, fallbacks }: RunRecord): Finding[] {
  const texts = history
    .filter((op) => isReadOnly(op) && op.code === 'UNKNOWN')
    .map((op) => `${describeOp(op)} writes nothing, but answered UNKNOWN`);
  for (const op of plan.failover === 'single' ? history : []) {
    if (op.outcome !== 'ok' && (op.hasId || isAtSurvivingNode(plan, op)))
      texts.push(`with one fault at a time, ${describeOp(op)} returned ${op.outcome} ${op.code}`);
  }
  const updates = fallbacks.filter(({ kind, isSplit }) => kind === 'update' || isSplit);
  const early = plan.failover === undefined ? undefined : updates.find((one) => !hasWaited(plan, one));
  if (early !== undefined) texts.push(`a majority may have been about to return, but ${early.text}`);
  if (plan.failover === 'single' && fallbacks.length > 0)
    texts.push(`with one fault at a time, ${fallbacks[0]!.text}`);
  return texts.map((text) => ({ oracle: 'failover', text }));
}

/** Returns false if the client's own node froze, stopped, exited, joined or left during the request. */
function isAtSurvivingNode(plan: Plan, op: OpRecord): boolean {
  const { faults, churn } = plan;
  if (op.disturbed) return false;
  const [fromMs, untilMs] = [op.invokedAt / 1000 - startMsOf(plan), op.returnedAt / 1000 - startMsOf(plan)];
  const isStopping = faults.some(
    ({ kind, node, atMs }) => kind === 'stop' && node === op.node && fromMs <= atMs && atMs <= untilMs,
  );
  const isJoiningOrLeaving =
    (op.code === 'LOADING' || op.code === 'MOVED') && churn?.changes.some(({ node }) => node === op.node);
  const isRefusedAsRemoved = op.code === 'TRYAGAIN' && mayBeRemoved(plan, op.node, fromMs);
  return !isStopping && !isJoiningOrLeaving && !isRefusedAsRemoved;
}

/**
 * Returns true if the node's process ended while it was leaving. The cluster may have removed it meanwhile, and it
 * then reaches no member until it learns that.
 */
function mayBeRemoved({ faults, churn }: Plan, node: number, timeMs: number): boolean {
  const leave = churn?.changes.find((change) => change.kind === 'leave' && change.node === node);
  if (leave === undefined) return false;
  return faults.some(
    ({ kind, node: faulty, atMs }) =>
      faulty === node && ['crash', 'power', 'stop'].includes(kind) && leave.atMs <= atMs && atMs <= timeMs,
  );
}

/** Returns true if too many nodes were faulty both a second or more before the fallback, and during that last second. */
function hasWaited(plan: Plan, { at }: Fallback): boolean {
  const atMs = at / 1000 - startMsOf(plan);
  return (
    mayLackMajority(plan, atMs - plan.requestTimeoutMs, atMs - fallbackAfterMs) &&
    mayLackMajority(plan, atMs - fallbackAfterMs, atMs)
  );
}

/** Returns true if, at some time in the interval, more than N-W machines were faulty or had not rejoined yet. */
function mayLackMajority({ faults, n, w, pairs }: Plan, fromMs: number, untilMs: number): boolean {
  const onsets = faults.map(({ atMs }) => atMs).filter((atMs) => fromMs < atMs && atMs <= untilMs);
  return [fromMs, ...onsets].some((timeMs) => {
    const active = faults.filter((fault) => fault.atMs <= timeMs && timeMs <= faultEndMs(fault) + REJOIN_MS);
    // A broken connection takes away one node, but which one depends on the observer.
    const lost = active.map((fault) =>
      fault.kind === 'break' ? fault : machineOf(idOfNode(fault.node, pairs)),
    );
    return new Set(lost).size > n - w;
  });
}

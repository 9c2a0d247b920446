/**
 * Invariants of every run: no node throws, every request is answered exactly once and within its time limit
 * (`service.ts`), requests succeed after healing, nothing is left in flight, and no dot is issued twice. In a
 * fault-free run, no request fails and every increment counts.
 */

import type { OpRecord } from '../monitors/history.ts';
import { isWrittenBySeveralSites } from '../plans/plan.ts';
import { isFaultFree } from './fault-free.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';
import { couldWork, isFailureExcused, timeLimitMs } from './service.ts';

export function checkBounds(run: RunRecord): Finding[] {
  const findings: Finding[] = [];
  const report = (oracle: string, text: string) => findings.push({ oracle, text });
  for (const fault of run.faults) report('machine', fault);
  for (const leftover of run.leftovers) report('bounds', leftover);
  for (const violation of run.diskMonitor.violations) report('dots', violation);
  for (const op of run.history) {
    if (op.outcome === 'pending') report('bounds', `${describeOp(op)} was never answered`);
    if (op.answers > 1) report('bounds', `${describeOp(op)} was answered ${op.answers} times`);
    if (
      op.phase !== 'workload' &&
      op.phase !== 'discover' &&
      op.outcome !== 'ok' &&
      op.outcome !== 'pending' &&
      op.code !== 'SIBLINGS'
    ) {
      report('bounds', `after healing ${describeOp(op)} failed: ${op.code}`);
    }
    if (op.phase !== 'workload' || op.outcome === 'pending') continue;
    const tookMs = (op.returnedAt - op.invokedAt) / 1000;
    const limitMs = timeLimitMs(run, op);
    if (tookMs > limitMs)
      report(
        'bounds',
        `${describeOp(op)} took ${Math.round(tookMs)} ms, and may take ${Math.round(limitMs)} ms`,
      );
  }
  if (isFaultFree(run.plan)) findings.push(...checkFaultFree(run));
  return findings;
}

/**
 * With W=N, a flush also needs a joining node, which may not have started yet (docs/internals/known-limitations.md). It then
 * fails before its timeout. No error code distinguishes a missing quorum from a timeout.
 */
function needsJoiningNode(
  { plan, health }: RunRecord,
  { kind, code, invokedAt, returnedAt }: OpRecord,
): boolean {
  if (kind !== 'flush' || (code !== 'TRYAGAIN' && code !== 'UNKNOWN')) return false;
  if (returnedAt - invokedAt >= plan.requestTimeoutMs * 1000) return false;
  return plan.clocks.some((_, node) => health.had(node, ['joining'], invokedAt, returnedAt));
}

function checkFaultFree(run: RunRecord): Finding[] {
  const findings: Finding[] = [];
  const increments = new Map<number, OpRecord[]>();
  for (const op of run.history) {
    // Even without faults, the sibling limit applies.
    const isExcused =
      op.code === 'SIBLINGS' || op.isForeign || isFailureExcused(run, op) || needsJoiningNode(run, op);
    if (op.outcome !== 'ok' && !isExcused) {
      findings.push({
        oracle: 'fault-free',
        text: `in a fault-free run, ${describeOp(op)} returned ${op.outcome} ${op.code}`,
      });
    }
    if (op.kind === 'incr') increments.set(op.key, [...(increments.get(op.key) ?? []), op]);
  }
  const fallback = run.fallbacks.find(({ node, at }) => couldWork(run, node, at, at));
  if (fallback !== undefined)
    findings.push({ oracle: 'fault-free', text: `in a fault-free run, ${fallback.text}` });
  // When a key's primary changes, two nodes may briefly coordinate it (docs/concepts/guarantees.md).
  if (run.plan.churn !== undefined || run.history.some((op) => op.kind === 'flush')) return findings;
  // Each site replies with the increments that have reached it. `counters.ts` checks the totals.
  if (isWrittenBySeveralSites(run.plan)) return findings;
  for (const [key, ops] of increments) {
    const replies = new Set(ops.map((op) => op.reply));
    if (replies.size !== ops.length || Math.max(...replies) !== ops.length) {
      const text = `counter${key} was incremented ${ops.length} times but returned ${[...replies].join(' ')}`;
      findings.push({ oracle: 'fault-free', text });
    }
  }
  return findings;
}

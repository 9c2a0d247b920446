/**
 * P2 for counters, under every policy and fault: no increment is applied twice, and none that failed is applied at all. So a
 * counter never exceeds the acknowledged and unknown increments that were sent before it was read.
 *
 * Increments may be lost, except under a linearizable policy: there the final sum is at least the greatest acknowledged one.
 * With sites, it includes every acknowledged increment, wherever it ran, unless a single site could have lost one.
 */

import { hasDataLoss, hasLargeClockJumps } from '../faults/faults.ts';
import { isLinearizablePlan, isLoggedPlan } from '../plans/plan.ts';
import { isAlwaysExact, keysOfOp } from './fallbacks.ts';
import { isFaultFree } from './fault-free.ts';
import { describeOp, type Finding, mayHaveApplied, type RunRecord } from './oracle.ts';

/** Returns true if each site ran its increments one after another, and kept them. */
function addsUpAcrossSites(run: RunRecord, keys: readonly string[]): boolean {
  const { plan, history } = run;
  const { sites, siblings, churn } = plan;
  if (sites === undefined || siblings !== undefined || !isAlwaysExact(run, keys)) return false;
  // Without a leader, only faults and changes of members let two nodes of a site run updates at once.
  if (!isLoggedPlan(plan) && !(isFaultFree(plan) && churn === undefined)) return false;
  const losesNode = churn?.changes.some(({ kind }) => ['remove', 'replace', 'remove-site'].includes(kind));
  const isFlushed = history.some((op) => op.kind === 'flush' && mayHaveApplied(op));
  return !isFlushed && losesNode !== true && !hasDataLoss(plan) && !hasLargeClockJumps(plan);
}

export function checkCounters(run: RunRecord): Finding[] {
  const { plan, history, coverage } = run;
  const findings: Finding[] = [];
  const losesNothing =
    isLinearizablePlan(plan) && !history.some((op) => op.kind === 'flush' && mayHaveApplied(op));
  const requests = history.filter(({ kind }) => kind === 'incr' || kind === 'sum');
  for (const ops of Map.groupBy(requests, ({ key }) => key).values()) {
    const increments = ops.filter((op) => op.kind === 'incr' && mayHaveApplied(op));
    const answered = ops.filter(({ outcome }) => outcome === 'ok');
    coverage.count('counters', answered.length > 0);
    for (const op of answered) {
      const maximum = increments.filter(({ invokeOrder }) => invokeOrder < op.returnOrder).length;
      if (op.reply <= maximum) continue;
      const text = `${describeOp(op)} returned ${op.reply}, and only ${maximum} increments were acknowledged or unknown`;
      findings.push({ oracle: 'counter', text });
      break;
    }
    const last = answered.find(({ phase }) => phase === 'repair');
    const acknowledged = increments.filter(({ outcome }) => outcome === 'ok').length;
    if (last !== undefined && last.reply < acknowledged && addsUpAcrossSites(run, keysOfOp(last))) {
      const text = `${describeOp(last)} returned ${last.reply} after recovery, and ${acknowledged} increments were acknowledged`;
      findings.push({ oracle: 'counter', text });
    }
    const greater = last && losesNothing && answered.find(({ reply }) => reply > last.reply);
    if (!greater) continue;
    const text = `${describeOp(greater)} returned ${greater.reply}, and after recovery ${describeOp(last)} returned ${last.reply}`;
    findings.push({ oracle: 'P6', text });
  }
  return findings;
}

/**
 * P2 for counters, under every policy and fault: no increment is applied twice, and none that failed is applied at all. So a
 * counter never exceeds the acknowledged and unknown increments that were sent before it was read.
 *
 * Increments may be lost, except under a linearizable policy: there the final sum is at least the greatest acknowledged one.
 */

import { isLinearizablePlan } from '../plan.ts';
import { describeOp, type Finding, mayHaveApplied, type RunRecord } from './oracle.ts';

export function checkCounters({ plan, history, coverage }: RunRecord): Finding[] {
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
    const greater = last && losesNothing && answered.find(({ reply }) => reply > last.reply);
    if (!greater) continue;
    const text = `${describeOp(greater)} returned ${greater.reply}, and after recovery ${describeOp(last)} returned ${last.reply}`;
    findings.push({ oracle: 'P6', text });
  }
  return findings;
}

/**
 * P1 for updates: under any policy with R+W>N, SETNX sees every write that was acknowledged before it was
 * sent, regardless of the coordinators.
 *
 * A fallback node may replace a replica in a quorum, so this is checked only if every node holds every key.
 */

import { hasDataLoss } from '../faults/faults.ts';
import type { OpRecord } from '../monitors/history.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

/** Kinds of request that remove values. */
const removingKinds: ReadonlySet<string> = new Set(['delete', 'del', 'expire', 'flush']);

export function checkUpdatesSeeWrites({ plan, history }: RunRecord): Finding[] {
  const quorumsIntersect = plan.r + plan.w > plan.n && plan.nodes === plan.n && plan.churn === undefined;
  if (!quorumsIntersect || plan.siblings !== undefined || hasDataLoss(plan)) return [];
  const findings: Finding[] = [];
  for (const op of history) {
    if (!isSuccessfulSetnx(op)) continue;
    const before = history.filter(({ key, kind, invokeOrder }) => {
      return (key === op.key || kind === 'flush') && invokeOrder < op.returnOrder;
    });
    if (before.some(({ kind }) => removingKinds.has(kind))) continue;
    const missed = before.find((other) => {
      return (
        (other.kind === 'write' ? other.outcome === 'ok' : isSuccessfulSetnx(other)) &&
        other.returnOrder < op.invokeOrder
      );
    });
    if (missed === undefined) continue;
    const text = `${describeOp(op)} found no key, although ${describeOp(missed)} had already been acknowledged`;
    findings.push({ oracle: 'P1', text });
  }
  return findings;
}

/** Returns true for a SETNX that set its key. */
function isSuccessfulSetnx({ kind, outcome, reply }: OpRecord): boolean {
  return kind === 'setnx' && outcome === 'ok' && reply === 1;
}

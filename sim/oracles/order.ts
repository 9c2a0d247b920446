/**
 * Timestamps respect real time: a write sent after another write of its key was acknowledged has the greater
 * timestamp, however wrong the clocks are.
 *
 * This holds where the later write's coordinator must have seen the earlier one. Under a strict quorum with
 * R+W>N, it learns the timestamp from a quorum. With W=N, every replica stored the earlier row and advanced
 * its clock, unless a fallback node acknowledged in a replica's place.
 */

import { compareStamps, type Stamp } from '../../src/rows/row.ts';
import { hasForgetful } from '../faults.ts';
import { type OpRecord, stampText } from '../history.ts';
import type { Plan } from '../plan.ts';
import { type Finding, opText, type RunRecord } from './oracle.ts';

/**
 * Returns true if a later write must have the greater timestamp. That excludes plans in which a disk loses
 * data.
 */
export function stampsFollowTime(plan: Plan): boolean {
  const learns = plan.strict && plan.r + plan.w > plan.n;
  const allHear = plan.w === plan.n && plan.churn === undefined && (plan.strict || plan.nodes === plan.n);
  return (learns || allHear) && !hasForgetful(plan);
}

interface Stamped {
  readonly op: OpRecord;
  readonly stamp: Stamp;
}

export function judgeOrder(run: RunRecord): Finding[] {
  // Timestamps do not order writes under policy `siblings`; see `siblings.ts`.
  if (run.plan.siblings !== undefined) return [];
  if (!stampsFollowTime(run.plan)) return [];
  const findings: Finding[] = [];
  for (const writes of stampedByKey(run).values()) {
    const returned = writes
      .filter(({ op }) => op.outcome === 'ok' && (op.kind !== 'setnx' || op.reply === 1))
      .sort((a, b) => a.op.returnOrder - b.op.returnOrder);
    let next = 0;
    let greatest: Stamped | undefined;
    for (const write of writes) {
      while (next < returned.length && returned[next]!.op.returnOrder < write.op.invokeOrder) {
        const candidate = returned[next++]!;
        if (greatest === undefined || compareStamps(candidate.stamp, greatest.stamp) > 0)
          greatest = candidate;
      }
      if (greatest === undefined || compareStamps(write.stamp, greatest.stamp) > 0) continue;
      const text =
        `${opText(write.op)} was sent after ${opText(greatest.op)} was acknowledged, but its timestamp ` +
        `${stampText(write.stamp)} is not above ${stampText(greatest.stamp)}`;
      findings.push({ oracle: 'order', text });
    }
  }
  return findings;
}

/** Returns the writes with known timestamps, by key, in invocation order. */
function stampedByKey(run: RunRecord): Map<number, Stamped[]> {
  const byKey = new Map<number, Stamped[]>();
  for (const op of run.history) {
    const stamp = run.witness.stamps.get(op.id);
    // A deposed leader may assign a low timestamp, but its record is never committed and the request does not
    // succeed.
    if (stamp === undefined || (op.outcome !== 'ok' && !run.witness.merged.has(op.id))) continue;
    const list = byKey.get(op.key);
    if (list === undefined) byKey.set(op.key, [{ op, stamp }]);
    else list.push({ op, stamp });
  }
  return byKey;
}

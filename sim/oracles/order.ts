/**
 * Timestamps respect real time: a write sent after another write of its key was acknowledged has the greater
 * timestamp, however wrong the clocks are.
 *
 * This holds where the later write's coordinator must have seen the earlier one. Under a strict quorum with
 * R+W>N, it learns the timestamp from a quorum. With W=N, every replica stored the earlier row and advanced
 * its clock, unless a fallback node acknowledged in a replica's place.
 */

import { compareTimestamps, type Timestamp } from '../../src/rows/row.ts';
import { hasDataLoss } from '../faults/faults.ts';
import { formatTimestamp, type OpRecord } from '../monitors/history.ts';
import { keyOf } from '../plans/keys.ts';
import type { Plan } from '../plans/plan.ts';
import { hasQuorumOverlap } from '../plans/plan.ts';
import { isReadOnly } from '../workloads/workload.ts';
import { describeOp, type Finding, mayHaveApplied, type RunRecord } from './oracle.ts';

/**
 * Returns true if a later write must have the greater timestamp. That excludes plans in which a disk loses
 * data.
 */
export function timestampsFollowTime(plan: Plan): boolean {
  const learns = plan.strict && hasQuorumOverlap(plan);
  const allReplicasSee =
    plan.w === plan.n &&
    plan.churn === undefined &&
    plan.sites === undefined &&
    (plan.strict || plan.nodes === plan.n);
  return (learns || allReplicasSee) && !hasDataLoss(plan);
}

/**
 * Returns true if a write's only known timestamp may be that of an entry that was never committed, such as a deposed
 * leader's. The attempt that succeeded left none if a concurrent write replaced it within their batch.
 */
export function mayBeAbandonedAttempt({ diskMonitor, history }: RunRecord, op: OpRecord): boolean {
  if (diskMonitor.merged.has(op.id)) return false;
  const isConcurrent = (other: OpRecord): boolean =>
    other.invokeOrder < op.returnOrder && other.returnOrder > op.invokeOrder;
  const name = keyOf(op.kind, op.key);
  return history.some(
    (other) =>
      other !== op &&
      keyOf(other.kind, other.key) === name &&
      !isReadOnly(other) &&
      mayHaveApplied(other) &&
      isConcurrent(other),
  );
}

interface TimestampedWrite {
  readonly op: OpRecord;
  readonly timestamp: Timestamp;
}

export function checkOrder(run: RunRecord): Finding[] {
  // Timestamps do not order writes under policy `siblings`; see `siblings.ts`.
  if (run.plan.siblings !== undefined) return [];
  if (!timestampsFollowTime(run.plan)) return [];
  const findings: Finding[] = [];
  for (const writes of timestampedWritesByKey(run).values()) {
    const returned = writes
      .filter(({ op }) => op.outcome === 'ok' && (op.kind !== 'setnx' || op.reply === 1))
      .sort((a, b) => a.op.returnOrder - b.op.returnOrder);
    let next = 0;
    let greatest: TimestampedWrite | undefined;
    for (const write of writes) {
      while (next < returned.length && returned[next]!.op.returnOrder < write.op.invokeOrder) {
        const candidate = returned[next++]!;
        if (greatest === undefined || compareTimestamps(candidate.timestamp, greatest.timestamp) > 0)
          greatest = candidate;
      }
      if (greatest === undefined || compareTimestamps(write.timestamp, greatest.timestamp) > 0) continue;
      const text =
        `${describeOp(write.op)} was sent after ${describeOp(greatest.op)} was acknowledged, but its timestamp ` +
        `${formatTimestamp(write.timestamp)} is not above ${formatTimestamp(greatest.timestamp)}`;
      findings.push({ oracle: 'order', text });
    }
  }
  return findings;
}

/** Returns the writes with known timestamps, by key, in invocation order. */
function timestampedWritesByKey(run: RunRecord): Map<number, TimestampedWrite[]> {
  const byKey = new Map<number, TimestampedWrite[]>();
  for (const op of run.history) {
    const timestamp = run.diskMonitor.timestamps.get(op.id);
    // A deposed leader may assign a low timestamp, but its entry is never committed and the request does not
    // succeed.
    if (timestamp === undefined || (op.outcome !== 'ok' && !run.diskMonitor.merged.has(op.id))) continue;
    if (mayBeAbandonedAttempt(run, op)) continue;
    const list = byKey.get(op.key);
    if (list === undefined) byKey.set(op.key, [{ op, timestamp }]);
    else list.push({ op, timestamp });
  }
  return byKey;
}

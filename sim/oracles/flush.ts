/**
 * A successful flush is final: no write that was acknowledged before the flush was sent is visible at the
 * end, even if a copy arrives late.
 */

import {
  compareRowTimestamp,
  compareTimestamps,
  KIND_TOMBSTONE,
  ROW_HEADER_BYTES,
  rowKind,
  type Timestamp,
} from '../../src/rows/row.ts';
import { hasLargeClockJumps } from '../faults/faults.ts';
import { idOf } from '../monitors/history.ts';
import { hasDefaultSettings, hasQuorumOverlap } from '../plans/plan.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

export function checkFlush(run: RunRecord): Finding[] {
  // Timestamps do not order writes under policy `siblings`; see `siblings.ts`.
  if (run.plan.siblings !== undefined) return [];
  if (hasLargeClockJumps(run.plan) && !hasDefaultSettings(run.plan)) return [];
  const flushes = run.history.filter((op) => op.kind === 'flush' && op.outcome === 'ok');
  const last = flushes.reduce((latest, op) => Math.max(latest, op.invokeOrder), -1);
  if (last < 0) return [];
  const findings: Finding[] = [];
  for (const state of run.afterRepair) {
    if (state.kind !== 'register') continue;
    for (const { node, row } of state.replicas) {
      if (
        row === undefined ||
        compareRowTimestamp(row, run.flushMark) <= 0 ||
        rowKind(row) === KIND_TOMBSTONE
      )
        continue;
      const op = run.history[idOf(row, ROW_HEADER_BYTES) - 1];
      if (op === undefined || op.outcome !== 'ok' || op.returnOrder > last) continue;
      findings.push({
        oracle: 'flush',
        text: `${describeOp(op)} was acknowledged before a successful flush, but ${node} still holds it as a live row`,
      });
    }
  }
  for (const read of run.history) {
    if (read.kind !== 'read' || read.phase === 'workload' || read.outcome !== 'ok' || read.seen <= 0)
      continue;
    const op = run.history[read.seen - 1];
    if (op === undefined || op.outcome !== 'ok' || op.returnOrder > last) continue;
    findings.push({
      oracle: 'flush',
      text: `${describeOp(op)} was acknowledged before a successful flush, but ${describeOp(read)} after healing read it`,
    });
  }
  return [...findings, ...checkLaterWrites(run)];
}

/**
 * Checks that under a linearizable policy, a write sent after a flush returned has a greater timestamp than
 * the flush. Under other policies, a node that missed the flush may assign a lower one.
 */
function checkLaterWrites(run: RunRecord): Finding[] {
  const { plan, diskMonitor } = run;
  if (!plan.strict || !hasQuorumOverlap(plan)) return [];
  const findings: Finding[] = [];
  for (const flush of run.history) {
    if (flush.kind !== 'flush' || flush.outcome !== 'ok') continue;
    // The flush's mark was first stored while it was in flight, so the lowest such mark is a lower bound.
    const flushMarks = diskMonitor.flushMarks.filter(
      ({ at }) => at >= flush.invokedAt && at <= flush.returnedAt,
    );
    const lowest = flushMarks.reduce<Timestamp | undefined>(
      (a, { timestamp }) => (a === undefined || compareTimestamps(timestamp, a) < 0 ? timestamp : a),
      undefined,
    );
    if (lowest === undefined) continue;
    for (const op of run.history) {
      if (op.kind !== 'write' || op.outcome !== 'ok' || op.invokeOrder < flush.returnOrder) continue;
      const timestamp = diskMonitor.timestamps.get(op.id);
      if (timestamp === undefined || compareTimestamps(timestamp, lowest) > 0) continue;
      findings.push({
        oracle: 'flush',
        text: `${describeOp(op)} was sent after ${describeOp(flush)} had returned, but has a lower timestamp`,
      });
    }
  }
  return findings;
}

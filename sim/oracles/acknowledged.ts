/**
 * P1: an acknowledged write is never lost. It stays readable unless a later write or a flush supersedes it
 * with a greater timestamp.
 *
 * The oracle checks four points:
 *
 * 1. When the fault phase ends, the write is on some disk, possibly only as a hint.
 * 2. After recovery, it is on a replica's disk.
 * 3. Reads at R return it, if R+W>N or the replicas must have converged.
 * 4. It is still on a replica's disk after those reads.
 */

import { rowKeyOf } from '../../src/rows/key.ts';
import {
  compareRowTimestamp,
  compareTimestamps,
  rowTimestamp,
  type Timestamp,
  timestampTime,
} from '../../src/rows/row.ts';
import { mustConverge } from '../faults/faults.ts';
import { formatTimestamp, type OpRecord } from '../monitors/history.ts';
import { keyOf } from '../plans/keys.ts';
import { hasDefaultSettings } from '../plans/plan.ts';
import { startMsOf } from '../plans/plan-types.ts';
import { describeOp, type Finding, type KeyState, type RunRecord, wallOf } from './oracle.ts';
import { mayBeAbandonedAttempt, timestampsFollowTime } from './order.ts';

/** The error of a simulated clock that has not jumped far, in milliseconds. */
const skewMaxMs = 200;
const driftMaxMs = 50;

export function checkAcknowledged(run: RunRecord): Finding[] {
  // Timestamps do not order writes under policy `siblings`; see `siblings.ts`.
  if (run.plan.siblings !== undefined) return [];
  const findings: Finding[] = [];
  const inChaos: Newest = new Map();
  const newest: Newest = new Map();
  for (const op of run.history) {
    const isWrite = op.kind === 'write' || op.kind === 'expire' || op.kind === 'delete';
    if (op.outcome !== 'ok' || !(isWrite || (op.kind === 'setnx' && op.reply === 1))) continue;
    const timestamp = run.diskMonitor.timestamps.get(op.id);
    if (timestamp === undefined) {
      if (mayBeOverwrittenUnseen(run, op) || mayBeStoredAsDelete(run, op)) continue;
      findings.push({ oracle: 'P1', text: `${describeOp(op)} was acknowledged but no disk ever stored it` });
      continue;
    }
    if (mayBeAbandonedAttempt(run, op)) continue;
    if (op.returnedAt <= run.chaosEndedAt) keepNewest(inChaos, op, timestamp);
    if (op.phase === 'workload') keepNewest(newest, op, timestamp);
  }
  findings.push(...checkDisks(run, run.chaosEnded, inChaos, 'on no disk when the fault phase ended'));
  findings.push(...checkDisks(run, run.recovered, newest, "on no replica's disk after recovery"));
  findings.push(...checkDisks(run, run.beforeRepair, newest, "on no replica's disk after reads"));
  run.coverage.count('acknowledged', readsSeeAll(run), newest.size);
  if (readsSeeAll(run)) findings.push(...checkReads(run, newest));
  return findings;
}

type Newest = Map<number, { readonly op: OpRecord; readonly timestamp: Timestamp }>;

function keepNewest(newest: Newest, op: OpRecord, timestamp: Timestamp): void {
  const known = newest.get(op.key);
  if (known === undefined || compareTimestamps(timestamp, known.timestamp) > 0)
    newest.set(op.key, { op, timestamp });
}

/** Returns true if every read after recovery must see every acknowledged write. */
function readsSeeAll({ plan }: RunRecord): boolean {
  return plan.r + plan.w > plan.n || mustConverge(plan);
}

/**
 * Returns true if no trace of a write need remain, because it was superseded by a tombstone that has been
 * collected.
 */
function isCollected(run: RunRecord, state: KeyState, timestamp: Timestamp): boolean {
  const { deadMax, mergedDeadMax } = run.diskMonitor;
  // A deposed leader may have logged a later tombstone that never took effect.
  return [deadMax.get(state.rowKey), mergedDeadMax.get(state.rowKey)].some(
    (dead) =>
      dead !== undefined && compareTimestamps(dead, timestamp) >= 0 && timestampTime(dead) <= state.horizonMs,
  );
}

/** Returns the most that any clock has been behind and ahead until a request was answered, in milliseconds. */
function clockErrorsOf({ plan }: RunRecord, { returnedAt }: OpRecord): { behindMs: number; aheadMs: number } {
  const skews = plan.faults
    .filter(({ kind, atMs }) => kind === 'clock-jump' && startMsOf(plan) + atMs <= returnedAt / 1000)
    .map(({ amount }) => amount);
  return {
    behindMs: Math.max(skewMaxMs, ...skews.map((skewMs) => -skewMs)) + driftMaxMs,
    aheadMs: Math.max(skewMaxMs, ...skews) + driftMaxMs,
  };
}

/**
 * Returns true if a row with an equal or greater timestamp may have existed or arrived at the same time, so
 * that this write was never stored. Its timestamp is then unknown, but is at least its coordinator's clock.
 */
function mayBeOverwrittenUnseen(run: RunRecord, op: OpRecord): boolean {
  const { behindMs, aheadMs } = clockErrorsOf(run, op);
  const earliestTime = wallOf(op.invokedAt) - behindMs;
  const ordered = timestampsFollowTime(run.plan);
  // Only under default settings does a write follow an earlier flush whatever the clocks say (`flush.ts`).
  const followsFlushes =
    hasDefaultSettings(run.plan) || Math.max(behindMs, aheadMs) <= skewMaxMs + driftMaxMs;
  return run.history.some((other) => {
    const isOrdered = ordered && (other.kind !== 'flush' || followsFlushes);
    if (isOrdered && other.outcome === 'ok' && other.returnOrder < op.invokeOrder) return false;
    if (other.id === op.id || other.kind === 'read' || other.invokeOrder > op.returnOrder) return false;
    if (other.kind === 'flush' || (other.kind === 'del' && other.key === op.key)) return true;
    if (other.key !== op.key) return false;
    const timestamp = run.diskMonitor.timestamps.get(other.id);
    return timestamp === undefined
      ? mayBeStoredAsDelete(run, other)
      : timestampTime(timestamp) >= earliestTime;
  });
}

/**
 * Returns true if the write's TTL may have passed by the clock of the node that executed it, and a tombstone of
 * that time or later was stored. SET with an expiry in the past deletes the key, as in Redis.
 */
function mayBeStoredAsDelete(run: RunRecord, op: OpRecord): boolean {
  const { behindMs, aheadMs } = clockErrorsOf(run, op);
  // `expireAt` is by the origin's clock. A leader whose clock has jumped back may have resolved the TTL to an earlier time.
  const hasJumped = Math.max(behindMs, aheadMs) > skewMaxMs + driftMaxMs;
  const expireAt = op.expireAt - (hasJumped ? behindMs + aheadMs : 0);
  if (op.kind !== 'expire' || expireAt > wallOf(op.returnedAt) + aheadMs) return false;
  const dead = run.diskMonitor.deadMax.get(rowKeyOf(keyOf(op.kind, op.key)));
  return dead !== undefined && timestampTime(dead) >= wallOf(op.invokedAt) - behindMs;
}

function checkDisks(run: RunRecord, states: readonly KeyState[], newest: Newest, where: string): Finding[] {
  const findings: Finding[] = [];
  for (const state of states) {
    const acknowledged = state.kind !== 'register' ? undefined : newest.get(state.key);
    if (acknowledged === undefined) continue;
    const { op, timestamp } = acknowledged;
    if (compareTimestamps(timestamp, run.flushMark) <= 0 || isCollected(run, state, timestamp)) continue;
    const rows = states === run.chaosEnded ? [state.copy] : state.replicas.map(({ row }) => row);
    if (rows.some((row) => row !== undefined && compareRowTimestamp(row, timestamp) >= 0)) continue;
    const held = state.replicas.map(
      ({ node, row }) => `${node} holds ${row ? formatTimestamp(rowTimestamp(row)) : 'nothing'}`,
    );
    const text = `${describeOp(op)} was acknowledged with timestamp ${formatTimestamp(timestamp)} and is ${where}`;
    findings.push({ oracle: 'P1', text: `${text}: ${held.join(', ')}` });
  }
  return findings;
}

function checkReads(run: RunRecord, newest: Newest): Finding[] {
  const findings: Finding[] = [];
  for (const read of run.history) {
    if (read.phase === 'workload' || read.phase === 'probe' || read.kind !== 'read' || read.outcome !== 'ok')
      continue;
    const acknowledged = newest.get(read.key);
    if (acknowledged === undefined || compareTimestamps(acknowledged.timestamp, run.flushMark) <= 0) continue;
    const seenTimestamp = run.diskMonitor.timestamps.get(read.seen);
    if (seenTimestamp !== undefined) {
      if (compareTimestamps(seenTimestamp, acknowledged.timestamp) >= 0) continue;
    } else {
      const dead = run.diskMonitor.deadMax.get(rowKeyOf(keyOf('read', read.key)));
      if (dead !== undefined && compareTimestamps(dead, acknowledged.timestamp) >= 0) continue;
    }
    findings.push({
      oracle: 'P1',
      text:
        `${describeOp(acknowledged.op)} was acknowledged with timestamp ${formatTimestamp(acknowledged.timestamp)}; after healing ` +
        `a read at R=${run.plan.r} by node ${read.node} (#${read.id}) found ` +
        (read.seen === 0
          ? 'nothing'
          : `the value of #${read.seen}, timestamp ${formatTimestamp(seenTimestamp)}`),
    });
  }
  return findings;
}

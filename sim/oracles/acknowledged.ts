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
import { compareRowStamp, compareStamps, rowStamp, type Stamp, stampTime } from '../../src/rows/row.ts';
import { EPOCH_MS } from '../clock.ts';
import { hasWildClocks, isMadeEqual } from '../faults.ts';
import { type OpRecord, stampText } from '../history.ts';
import { keyOf } from '../keys.ts';
import { type Finding, type KeyState, opText, type RunRecord } from './oracle.ts';
import { stampsFollowTime } from './order.ts';

/** Maximum lag of a simulated clock: 200 ms of skew, plus drift. */
const CLOCK_BEHIND_MAX_MS = 250;

export function judgeAcknowledged(run: RunRecord): Finding[] {
  // Timestamps do not order writes under policy `siblings`; see `siblings.ts`.
  if (run.plan.siblings !== undefined) return [];
  const findings: Finding[] = [];
  const inChaos: Newest = new Map();
  const newest: Newest = new Map();
  for (const op of run.history) {
    const isWrite = op.kind === 'write' || op.kind === 'expire' || op.kind === 'delete';
    if (op.outcome !== 'ok' || !(isWrite || (op.kind === 'setnx' && op.reply === 1))) continue;
    const stamp = run.witness.stamps.get(op.id);
    if (stamp === undefined) {
      if (mayBeOverwrittenUnseen(run, op)) continue;
      findings.push({ oracle: 'P1', text: `${opText(op)} was acknowledged but no disk ever stored it` });
      continue;
    }
    if (op.returnedAt <= run.chaosEndedAt) raise(inChaos, op, stamp);
    if (op.phase === 'work') raise(newest, op, stamp);
  }
  findings.push(...judgeDisks(run, run.chaosEnded, inChaos, 'on no disk when the fault phase ended'));
  findings.push(...judgeDisks(run, run.recovered, newest, "on no replica's disk after recovery"));
  findings.push(...judgeDisks(run, run.beforeRepair, newest, "on no replica's disk after reads"));
  run.coverage.count('acknowledged', readsSeeAll(run), newest.size);
  if (readsSeeAll(run)) findings.push(...judgeReads(run, newest));
  return findings;
}

type Newest = Map<number, { readonly op: OpRecord; readonly stamp: Stamp }>;

function raise(newest: Newest, op: OpRecord, stamp: Stamp): void {
  const known = newest.get(op.key);
  if (known === undefined || compareStamps(stamp, known.stamp) > 0) newest.set(op.key, { op, stamp });
}

/** Returns true if every read after recovery must see every acknowledged write. */
function readsSeeAll({ plan }: RunRecord): boolean {
  return plan.r + plan.w > plan.n || isMadeEqual(plan);
}

/**
 * Returns true if no trace of a write need remain, because it was superseded by a tombstone that has been
 * collected.
 */
function isCollected(run: RunRecord, state: KeyState, stamp: Stamp): boolean {
  const dead = run.witness.deadMax.get(state.rowKey);
  return dead !== undefined && compareStamps(dead, stamp) >= 0 && stampTime(dead) <= state.horizonMs;
}

/**
 * Returns true if a row with an equal or greater timestamp may have existed or arrived at the same time, so
 * that this write was never stored. Its timestamp is then unknown, but is at least its coordinator's clock.
 */
function mayBeOverwrittenUnseen(run: RunRecord, op: OpRecord): boolean {
  if (hasWildClocks(run.plan)) return true;
  const leastTime = EPOCH_MS + op.invokedAt / 1000 - CLOCK_BEHIND_MAX_MS;
  const ordered = stampsFollowTime(run.plan);
  return run.history.some((other) => {
    if (ordered && other.outcome === 'ok' && other.returnOrder < op.invokeOrder) return false;
    if (other.id === op.id || other.kind === 'read' || other.invokeOrder > op.returnOrder) return false;
    if (other.kind === 'flush' || (other.kind === 'del' && other.key === op.key)) return true;
    const stamp = other.key === op.key ? run.witness.stamps.get(other.id) : undefined;
    return stamp !== undefined && stampTime(stamp) >= leastTime;
  });
}

function judgeDisks(run: RunRecord, states: readonly KeyState[], newest: Newest, where: string): Finding[] {
  const findings: Finding[] = [];
  for (const state of states) {
    const acknowledged = state.kind !== 'register' ? undefined : newest.get(state.key);
    if (acknowledged === undefined) continue;
    const { op, stamp } = acknowledged;
    if (compareStamps(stamp, run.floor) <= 0 || isCollected(run, state, stamp)) continue;
    const rows = states === run.chaosEnded ? [state.copy] : state.replicas.map(({ row }) => row);
    if (rows.some((row) => row !== undefined && compareRowStamp(row, stamp) >= 0)) continue;
    const held = state.replicas.map(
      ({ node, row }) => `${node} holds ${row ? stampText(rowStamp(row)) : 'nothing'}`,
    );
    const text = `${opText(op)} was acknowledged with timestamp ${stampText(stamp)} and is ${where}`;
    findings.push({ oracle: 'P1', text: `${text}: ${held.join(', ')}` });
  }
  return findings;
}

function judgeReads(run: RunRecord, newest: Newest): Finding[] {
  const findings: Finding[] = [];
  for (const read of run.history) {
    if (read.phase === 'work' || read.phase === 'probe' || read.kind !== 'read' || read.outcome !== 'ok')
      continue;
    const acknowledged = newest.get(read.key);
    if (acknowledged === undefined || compareStamps(acknowledged.stamp, run.floor) <= 0) continue;
    const seenStamp = run.witness.stamps.get(read.seen);
    if (seenStamp !== undefined) {
      if (compareStamps(seenStamp, acknowledged.stamp) >= 0) continue;
    } else {
      const dead = run.witness.deadMax.get(rowKeyOf(keyOf('read', read.key)));
      if (dead !== undefined && compareStamps(dead, acknowledged.stamp) >= 0) continue;
    }
    findings.push({
      oracle: 'P1',
      text:
        `${opText(acknowledged.op)} was acknowledged with timestamp ${stampText(acknowledged.stamp)}; after healing ` +
        `a read at R=${run.plan.r} by node ${read.node} (#${read.id}) found ` +
        (read.seen === 0 ? 'nothing' : `the value of #${read.seen}, timestamp ${stampText(seenStamp)}`),
    });
  }
  return findings;
}

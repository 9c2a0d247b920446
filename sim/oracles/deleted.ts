/**
 * P4: deleted and expired values never return. After an acknowledged delete and recovery, no read returns an
 * older value and no replica holds one live. The disk monitor remembers tombstones, so this is checked even after
 * they are collected.
 */

import {
  compareRowTimestamp,
  compareTimestamps,
  isRowLive,
  rowTimestamp,
  type Timestamp,
} from '../../src/rows/row.ts';
import { mustConverge } from '../faults/faults.ts';
import { formatTimestamp, type OpRecord } from '../monitors/history.ts';
import { isGone } from '../world/inspection.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

interface Deletion {
  readonly op: OpRecord;
  readonly timestamp: Timestamp;
}

export function checkDeleted(run: RunRecord): Finding[] {
  // Timestamps do not order writes under policy `siblings`; see `siblings.ts`.
  if (run.plan.siblings !== undefined) return [];
  const deletions = deletionsOf(run);
  run.coverage.count('deleted', true, deletions.size);
  const findings: Finding[] = checkGetDel(run);
  const converged = mustConverge(run.plan);
  if (converged || run.plan.r + run.plan.w > run.plan.n) findings.push(...checkReads(run, deletions));
  // A read at R=N repairs all replicas, with or without anti-entropy.
  for (const state of [...(converged ? run.recovered : []), ...run.afterRepair]) {
    const deletion = state.kind !== 'register' ? undefined : deletions.get(state.key);
    if (deletion === undefined) continue;
    for (const { node, row } of state.replicas) {
      if (row === undefined || compareRowTimestamp(row, deletion.timestamp) >= 0) continue;
      if (!isRowLive(row, run.scannedAtMs) || isGone(row, run.flushMark, state)) continue;
      findings.push({
        oracle: 'P4',
        text:
          `${describeOp(deletion.op)} was acknowledged with timestamp ${formatTimestamp(deletion.timestamp)}, but after recovery ` +
          `${node} holds an older live value, timestamp ${formatTimestamp(rowTimestamp(row))}`,
      });
    }
  }
  return findings;
}

/** Checks that no read at R=N after recovery returns a value that an acknowledged GETDEL returned. */
function checkGetDel({ history }: RunRecord): Finding[] {
  const getDels = new Map(
    history.flatMap((op) => (op.kind === 'del' && op.seen > 0 ? [[op.seen, op] as const] : [])),
  );
  return history.flatMap((read) => {
    const isFinalRead = read.kind === 'read' && (read.phase === 'repair' || read.phase === 'restart');
    const getDel = isFinalRead ? getDels.get(read.seen) : undefined;
    if (getDel === undefined) return [];
    return {
      oracle: 'P4',
      text: `${describeOp(getDel)} deleted the value of #${read.seen}, and ${describeOp(read)} read it`,
    };
  });
}

/** Returns each key's latest acknowledged delete or expiring write. */
function deletionsOf(run: RunRecord): Map<number, Deletion> {
  const deletions = new Map<number, Deletion>();
  for (const op of run.history) {
    if ((op.kind !== 'delete' && op.kind !== 'expire') || op.outcome !== 'ok') continue;
    const timestamp = run.diskMonitor.timestamps.get(op.id);
    const known = deletions.get(op.key);
    if (
      timestamp === undefined ||
      (known !== undefined && compareTimestamps(timestamp, known.timestamp) <= 0)
    )
      continue;
    deletions.set(op.key, { op, timestamp });
  }
  return deletions;
}

function checkReads(run: RunRecord, deletions: ReadonlyMap<number, Deletion>): Finding[] {
  const findings: Finding[] = [];
  for (const read of run.history) {
    const seenTimestamp = run.diskMonitor.timestamps.get(read.seen);
    if (read.phase === 'workload' || read.kind !== 'read' || seenTimestamp === undefined) continue;
    const deletion = deletions.get(read.key);
    if (deletion === undefined || compareTimestamps(seenTimestamp, deletion.timestamp) >= 0) continue;
    findings.push({
      oracle: 'P4',
      text:
        `${describeOp(deletion.op)} was acknowledged with timestamp ${formatTimestamp(deletion.timestamp)}, but after recovery ` +
        `${describeOp(read)} read an older value, that of #${read.seen}, timestamp ${formatTimestamp(seenTimestamp)}`,
    });
  }
  return findings;
}

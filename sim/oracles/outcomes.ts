/**
 * P2: a request with the outcome `fail` is never visible: no disk stores its value and no read returns it.
 * Also, no read returns a value that was not sent before the read ended.
 */

import { compareTimestamps } from '../../src/rows/row.ts';
import type { OpRecord } from '../monitors/history.ts';
import { isReadKind } from '../workloads/workload.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

export function checkOutcomes(run: RunRecord): Finding[] {
  const findings: Finding[] = [];
  const isRejected = (outcome: string) => outcome === 'fail' || outcome === 'none';
  for (const op of run.history) {
    if (isReadKind(op.kind)) {
      if (op.outcome !== 'ok') continue;
      const seen = op.kind === 'read' ? [op.seen] : op.seenAll;
      for (const id of seen) if (id !== 0) findings.push(...checkSeen(run, op, id, isRejected));
    } else if (isRejected(op.outcome) && isAlive(run, op)) {
      findings.push({
        oracle: 'P2',
        text: `${describeOp(op)} returned ${op.outcome} (${op.code}) but a disk stored its value`,
      });
    }
  }
  return findings;
}

/**
 * Returns true if a disk stored the write's value as a row (not only in a consensus record), and no flush has
 * deleted it.
 */
function isAlive({ diskMonitor, flushMark }: RunRecord, { id }: OpRecord): boolean {
  if (!diskMonitor.merged.has(id)) return false;
  const timestamp = diskMonitor.timestamps.get(id);
  return timestamp !== undefined && compareTimestamps(timestamp, flushMark) > 0;
}

function checkSeen(
  run: RunRecord,
  op: OpRecord,
  id: number,
  isRejected: (outcome: string) => boolean,
): Finding[] {
  const source = run.history[id - 1];
  const report = (text: string): Finding[] => [{ oracle: 'P2', text }];
  if (source === undefined || isReadKind(source.kind) || source.key !== op.key)
    return report(`${describeOp(op)} saw a value that was never written to its key`);
  if (source.invokeOrder > op.returnOrder)
    return report(`${describeOp(op)} saw the value of ${describeOp(source)} before it was sent`);
  if (isRejected(source.outcome))
    return report(`${describeOp(op)} saw the value of ${describeOp(source)}, which had failed`);
  return [];
}

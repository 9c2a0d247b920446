/**
 * P2: a request with the outcome `fail` is never visible: no disk stores its value and no read returns it.
 * Also, no read returns a value that was not sent before the read ended.
 */

import { compareStamps } from '../../src/rows/row.ts';
import type { OpRecord } from '../history.ts';
import { isReadKind } from '../workload.ts';
import { type Finding, opText, type RunRecord } from './oracle.ts';

export function judgeOutcomes(run: RunRecord): Finding[] {
  const findings: Finding[] = [];
  const refused = (outcome: string) => outcome === 'fail' || outcome === 'none';
  for (const op of run.history) {
    if (isReadKind(op.kind)) {
      if (op.outcome !== 'ok') continue;
      const seen = op.kind === 'read' ? [op.seen] : op.seenAll;
      for (const id of seen) if (id !== 0) findings.push(...judgeSeen(run, op, id, refused));
    } else if (refused(op.outcome) && isAlive(run, op)) {
      findings.push({
        oracle: 'P2',
        text: `${opText(op)} returned ${op.outcome} (${op.code}) but a disk stored its value`,
      });
    }
  }
  return findings;
}

/**
 * Returns true if a disk stored the write's value as a row (not only in a consensus record), and no flush has
 * deleted it.
 */
function isAlive({ witness, floor }: RunRecord, { id }: OpRecord): boolean {
  if (!witness.merged.has(id)) return false;
  const stamp = witness.stamps.get(id);
  return stamp !== undefined && compareStamps(stamp, floor) > 0;
}

function judgeSeen(
  run: RunRecord,
  op: OpRecord,
  id: number,
  refused: (outcome: string) => boolean,
): Finding[] {
  const source = run.history[id - 1];
  const find = (text: string): Finding[] => [{ oracle: 'P2', text }];
  if (source === undefined || isReadKind(source.kind) || source.key !== op.key)
    return find(`${opText(op)} saw a value that was never written to its key`);
  if (source.invokeOrder > op.returnOrder)
    return find(`${opText(op)} saw the value of ${opText(source)} before it was sent`);
  if (refused(source.outcome))
    return find(`${opText(op)} saw the value of ${opText(source)}, which had failed`);
  return [];
}

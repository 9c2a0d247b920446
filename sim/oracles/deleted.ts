/**
 * P4: deleted and expired values never return. After an acknowledged delete and recovery, no read returns an
 * older value and no replica holds one live. The witness remembers tombstones, so this is checked even after
 * they are collected.
 */

import { compareRowStamp, compareStamps, isRowLive, rowStamp, type Stamp } from '../../src/rows/row.ts';
import { isMadeEqual } from '../faults.ts';
import { type OpRecord, stampText } from '../history.ts';
import { isGone } from '../inspection.ts';
import { type Finding, opText, type RunRecord } from './oracle.ts';

interface Death {
  readonly op: OpRecord;
  readonly stamp: Stamp;
}

export function judgeDeleted(run: RunRecord): Finding[] {
  // Timestamps do not order writes under policy `siblings`; see `siblings.ts`.
  if (run.plan.siblings !== undefined) return [];
  const deaths = deathsOf(run);
  run.coverage.count('deleted', true, deaths.size);
  const findings: Finding[] = judgeTaken(run);
  const converged = isMadeEqual(run.plan);
  if (converged || run.plan.r + run.plan.w > run.plan.n) findings.push(...judgeReads(run, deaths));
  // A read at R=N repairs all replicas, with or without anti-entropy.
  for (const state of [...(converged ? run.recovered : []), ...run.afterRepair]) {
    const death = state.kind !== 'register' ? undefined : deaths.get(state.key);
    if (death === undefined) continue;
    for (const { node, row } of state.replicas) {
      if (row === undefined || compareRowStamp(row, death.stamp) >= 0) continue;
      if (!isRowLive(row, run.scannedAtMs) || isGone(row, run.floor, state)) continue;
      findings.push({
        oracle: 'P4',
        text:
          `${opText(death.op)} was acknowledged with timestamp ${stampText(death.stamp)}, but after recovery ` +
          `${node} holds an older live value, timestamp ${stampText(rowStamp(row))}`,
      });
    }
  }
  return findings;
}

/** Checks that no read at R=N after recovery returns a value that an acknowledged GETDEL returned. */
function judgeTaken({ history }: RunRecord): Finding[] {
  const takers = new Map(
    history.flatMap((op) => (op.kind === 'del' && op.seen > 0 ? [[op.seen, op] as const] : [])),
  );
  return history.flatMap((read) => {
    const isAtRest = read.kind === 'read' && (read.phase === 'repair' || read.phase === 'restart');
    const taker = isAtRest ? takers.get(read.seen) : undefined;
    if (taker === undefined) return [];
    return {
      oracle: 'P4',
      text: `${opText(taker)} deleted the value of #${read.seen}, and ${opText(read)} read it`,
    };
  });
}

/** Returns each key's latest acknowledged delete or expiring write. */
function deathsOf(run: RunRecord): Map<number, Death> {
  const deaths = new Map<number, Death>();
  for (const op of run.history) {
    if ((op.kind !== 'delete' && op.kind !== 'expire') || op.outcome !== 'ok') continue;
    const stamp = run.witness.stamps.get(op.id);
    const known = deaths.get(op.key);
    if (stamp === undefined || (known !== undefined && compareStamps(stamp, known.stamp) <= 0)) continue;
    deaths.set(op.key, { op, stamp });
  }
  return deaths;
}

function judgeReads(run: RunRecord, deaths: ReadonlyMap<number, Death>): Finding[] {
  const findings: Finding[] = [];
  for (const read of run.history) {
    const seenStamp = run.witness.stamps.get(read.seen);
    if (read.phase === 'work' || read.kind !== 'read' || seenStamp === undefined) continue;
    const death = deaths.get(read.key);
    if (death === undefined || compareStamps(seenStamp, death.stamp) >= 0) continue;
    findings.push({
      oracle: 'P4',
      text:
        `${opText(death.op)} was acknowledged with timestamp ${stampText(death.stamp)}, but after recovery ` +
        `${opText(read)} read an older value, that of #${read.seen}, timestamp ${stampText(seenStamp)}`,
    });
  }
  return findings;
}

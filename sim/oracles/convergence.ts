/**
 * P3: after healing, all replicas of a key converge. Hinted handoff and anti-entropy must achieve this
 * without reads, within the time limit of `sim/faults/recovery.ts`, and a read at R=N always does. A row that was
 * flushed, or a row or value that died before the tombstone horizon, counts as missing. All nodes have the same flush mark.
 */

import { compareTimestamps } from '../../src/rows/row.ts';
import { expiredBy, mustConverge } from '../faults/faults.ts';
import { formatTimestamp } from '../monitors/history.ts';
import { differenceOf, type KeyState } from '../world/inspection.ts';
import type { Finding, RunRecord } from './oracle.ts';

export function checkConvergence(run: RunRecord): Finding[] {
  run.coverage.count('convergence', true, new Set(run.afterRepair.map(({ name }) => name)).size);
  const findings: Finding[] = [];
  const check = (states: readonly KeyState[], ignoreDamage: boolean, when: string): void => {
    for (const state of states) {
      const difference = differenceOf(
        state,
        run.flushMark,
        expiredBy(run.plan, run.scannedAtMs),
        ignoreDamage,
      );
      if (difference === undefined) continue;
      findings.push({ oracle: 'P3', text: `after healing ${when} the replicas differ for ${difference}` });
    }
  };
  if (mustConverge(run.plan)) check(run.recovered, true, 'and before any read');
  check(run.afterRepair, false, 'and a read at R=N');
  // Heartbeats propagate the flush mark, so every disk eventually holds the same one.
  if (run.flushMarks.some(({ flushMark }) => compareTimestamps(flushMark, run.flushMark) !== 0)) {
    const held = run.flushMarks.map(({ node, flushMark }) => `${node} ${formatTimestamp(flushMark)}`);
    findings.push({ oracle: 'P3', text: `flush marks differ after recovery: ${held.join(', ')}` });
  }
  return findings;
}

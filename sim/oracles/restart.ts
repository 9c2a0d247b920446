/**
 * Visible data is durable: after all processes of the idle cluster are killed, a read at R=N returns the same
 * as before.
 */

import { compareTimestamps, rowExpireAt, type Timestamp } from '../../src/rows/row.ts';
import { keyOf } from '../plans/keys.ts';
import type { Finding, RunRecord } from './oracle.ts';

export function checkRestart(run: RunRecord): Finding[] {
  // Timestamps do not order writes under policy `siblings`; see `siblings.ts`.
  if (run.plan.siblings !== undefined) return [];
  run.coverage.count('restart', true, run.plan.keys);
  const findings: Finding[] = [];
  const { timestamps } = run.diskMonitor;
  const reads = run.history.filter(({ kind }) => kind === 'read');
  const before = new Map(reads.filter((op) => op.phase === 'repair').map((op) => [op.key, op]));
  for (const after of reads) {
    const earlier = before.get(after.key);
    if (after.phase !== 'restart' || after.outcome !== 'ok' || earlier?.outcome !== 'ok') continue;
    if (after.seen === earlier.seen) continue;
    const state = run.afterRepair.find((one) => one.kind === 'register' && one.key === after.key);
    const expires = state?.replicas.some(({ row }) => row !== undefined && rowExpireAt(row) !== 0);
    if (after.seen === 0 && expires) continue;
    // A write of unknown outcome may arrive late, between the two reads.
    const late = run.history[after.seen - 1];
    if (
      late !== undefined &&
      late.outcome === 'unknown' &&
      isNewer(timestamps.get(after.seen), timestamps.get(earlier.seen))
    )
      continue;
    const seen = (id: number) => (id === 0 ? 'nothing' : `the value of #${id}`);
    findings.push({
      oracle: 'restart',
      text: `${keyOf('read', after.key)} read as ${seen(earlier.seen)}; after all processes were restarted, as ${seen(after.seen)}`,
    });
  }
  return findings;
}

function isNewer(timestamp: Timestamp | undefined, before: Timestamp | undefined): boolean {
  return timestamp !== undefined && (before === undefined || compareTimestamps(timestamp, before) > 0);
}

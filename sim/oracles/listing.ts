/**
 * A scan of the whole cluster lists exactly the live keys, and `count` agrees with it. This is checked when
 * the cluster is idle and all replicas are equal. Keys that are about to expire are skipped.
 */

import { databaseOf } from '../../src/ring/databases.ts';
import { isInternalKey } from '../../src/ring/internal-keys.ts';
import { rowKeyElement } from '../../src/rows/key.ts';
import { compareRowTimestamp, isRowLive, type Row, rowExpireAt, TIMESTAMP_NONE } from '../../src/rows/row.ts';
import { isSiblingsRow, liveVersions } from '../../src/rows/siblings.ts';
import { Visibility } from '../../src/rows/visibility.ts';
import { hasLargeClockJumps } from '../faults/faults.ts';
import { hasTwins, twinOf } from '../plans/keys.ts';
import type { Finding, KeyState, RunRecord } from './oracle.ts';

/** Upper bound on clock differences, in milliseconds. */
const clockUncertaintyMs = 1500;

export function checkListing(run: RunRecord): Finding[] {
  // A key's head row determines whether the key exists.
  const heads = run.afterRepair.filter(({ rowKey }) => rowKeyElement(rowKey) === '');
  if (run.scanned === undefined || run.counted === undefined) {
    run.coverage.count('listing', false, heads.length);
    return [];
  }
  const findings: Finding[] = [];
  let certain = 0;
  let uncertain = 0;
  for (const state of heads) {
    const { name, kind } = state;
    const row = greatest(state, run);
    // Idempotency records are not keys.
    const live = isVisible(name, row, run) && !isInternalKey(name);
    const expireAt = row === undefined ? 0 : rowExpireAt(row);
    // Under wrong clocks some replicas may have stripped the value early.
    if (
      Math.abs(expireAt - run.scannedAtMs) < clockUncertaintyMs ||
      (expireAt > run.scannedAtMs && hasLargeClockJumps(run.plan))
    ) {
      uncertain++;
      continue;
    }
    // The count is that of database 0.
    if (live && databaseOf(name) === 0) certain++;
    if (kind === 'counter' && hasTwins(run.plan) && live !== run.scanned.has(twinOf(name))) {
      findings.push({ oracle: 'listing', text: `only one of ${name} and its twin exists` });
    }
    if (live === run.scanned.has(name)) continue;
    findings.push({
      oracle: 'listing',
      text: live ? `${name} is live but a scan did not list it` : `${name} is dead but a scan listed it`,
    });
  }
  run.coverage.count('listing', true, heads.length - uncertain);
  run.coverage.count('listing', false, uncertain);
  if (run.counted < certain || run.counted > certain + uncertain) {
    findings.push({ oracle: 'listing', text: `count returned ${run.counted} but ${certain} keys are live` });
  }
  return findings;
}

/** Returns true if a read of the row would return a value. */
function isVisible(name: string, row: Row | undefined, { scannedAtMs, flushMark }: RunRecord): boolean {
  if (!isRowLive(row, scannedAtMs)) return false;
  const mark = databaseOf(name) === 0 ? flushMark : TIMESTAMP_NONE;
  return !isSiblingsRow(row) || liveVersions(row, new Visibility(scannedAtMs, mark)).length > 0;
}

function greatest(state: KeyState, run: RunRecord): Row | undefined {
  const row = state.replicas.find((replica) => replica.row !== undefined)?.row;
  if (databaseOf(state.name) !== 0) return row;
  return row !== undefined && compareRowTimestamp(row, run.flushMark) > 0 ? row : undefined;
}

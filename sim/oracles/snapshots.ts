/**
 * P9: where a log orders reads and writes, a command or transaction on several keys of one slot is atomic, and a read of them is a snapshot.
 *
 * Twins are always written together, so they are equal in every snapshot. A token is renamed between two keys, so it is never in
 * both. `linearizable.ts` checks that each snapshot is also current.
 */

import type { OpRecord } from '../monitors/history.ts';
import { hasTwins, isOnRegister, keyOf } from '../plans/keys.ts';
import { hasLoggedReads, isLinearizablePlan } from '../plans/plan.ts';
import { orderedHistory, orderedPeriods } from './linearizable.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

export function checkSnapshots(run: RunRecord): Finding[] {
  const { plan, history, coverage } = run;
  if (!hasLoggedReads(plan)) return [];
  const { ops, isWhole } = orderedHistory(run);
  const isOnTwoKeys = (op: OpRecord): boolean =>
    op.kind === 'locate' ||
    (op.kind === 'incr' ? hasTwins(plan) : isOnRegister(op) && op.key < (plan.twinned ?? 0));
  const pairs = Map.groupBy(history.filter(isOnTwoKeys), ({ kind, key }) => keyOf(kind, key));
  for (const [op] of pairs.values()) {
    const isChecked = isWhole && orderedPeriods(run, op!)[0]!.until === Infinity;
    coverage.count(isLinearizablePlan(plan) ? 'snapshots' : 'sloppy-log', isChecked);
  }
  // Twins that a fallback has left unequal stay so, and only the first period counts.
  return ops
    .filter((op) => op.isTorn && op.returnedAt < orderedPeriods(run, op)[0]!.until)
    .map((op) => ({ oracle: 'P9', text: `${describeOp(op)} found half of an atomic write to two keys` }));
}

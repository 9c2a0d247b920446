/**
 * Under a logged policy, a command whose effect depends on the old value needs at least one replica of its key. Fallback nodes
 * never held the key, and would take it for missing. So an INCR, SETNX or GETDEL must not succeed by a fallback while its node has
 * no path to any replica. Paths are sampled, and omit a node that is stopping, which may still serve the log. So only a
 * fallback of the request's own key counts: its node may fall back for another key while the log runs this request.
 * Plans with sites or topology changes are skipped, because their replicas vary.
 */

import { slotOf } from '../../src/ring/slots.ts';
import type { OpRecord } from '../monitors/history.ts';
import { keyOf } from '../plans/keys.ts';
import { isLoggedPlan } from '../plans/plan.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

export function checkUpdatesHaveReplica(run: RunRecord): Finding[] {
  const { plan, history, topologies, fallbacks, wasCutOff } = run;
  const topology = topologies[0]?.topology;
  if (!isLoggedPlan(plan) || (plan.sites ?? plan.churn) !== undefined || topology === undefined) return [];
  const readsOldValue = ({ kind, seen }: OpRecord): boolean =>
    kind === 'incr' || kind === 'setnx' || (kind === 'del' && seen !== 0);
  const hasFallenBack = (one: OpRecord): boolean =>
    fallbacks.some(
      ({ node, at, keys }) =>
        node === one.node &&
        keys.includes(keyOf(one.kind, one.key)) &&
        one.invokedAt <= at &&
        at <= one.returnedAt,
    );
  const op = history.find(
    (one) =>
      one.outcome === 'ok' &&
      !one.hasId &&
      readsOldValue(one) &&
      hasFallenBack(one) &&
      topology.read
        .preferenceList(slotOf(keyOf(one.kind, one.key)))
        .every((replica) => wasCutOff(one.node, replica, one.invokedAt, one.returnedAt)),
  );
  if (op === undefined) return [];
  return [
    {
      oracle: 'from-nothing',
      text: `${describeOp(op)} returned ${op.reply} while its node reached no replica`,
    },
  ];
}

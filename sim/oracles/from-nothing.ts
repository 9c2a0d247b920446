/**
 * Under a logged policy, a command whose effect depends on the old value needs at least one replica of its key. Fallback nodes
 * never held the key, and would take it for missing. So an INCR, SETNX or GETDEL must not succeed while its node has no path to
 * any replica. Plans with sites or topology changes are skipped, because their replicas vary.
 */

import { slotOf } from '../../src/ring/slots.ts';
import type { OpRecord } from '../history.ts';
import { keyOf } from '../keys.ts';
import { isLoggedPlan } from '../plan.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

export function checkUpdatesHaveReplica({ plan, history, topologies, wasCutOff }: RunRecord): Finding[] {
  const topology = topologies[0]?.topology;
  if (!isLoggedPlan(plan) || (plan.sites ?? plan.churn) !== undefined || topology === undefined) return [];
  const readsOldValue = ({ kind, seen }: OpRecord): boolean =>
    kind === 'incr' || kind === 'setnx' || (kind === 'del' && seen !== 0);
  const op = history.find(
    (one) =>
      one.outcome === 'ok' &&
      !one.hasId &&
      readsOldValue(one) &&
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

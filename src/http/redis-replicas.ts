/** Adds a reason to a node's status for each Redis or Valkey replica that it refuses. */

import { refusalsOf } from '../commands/replication/refusals.ts';
import type { NodeApi } from '../node/api/api.ts';
import type { NodeStatus, StatusReason } from '../node/api/status.ts';
import { verdictOf } from '../node/api/verdict.ts';

export function withRefusedReplicas(status: NodeStatus, node: NodeApi): NodeStatus {
  const found = Map.groupBy(refusalsOf(node).current, ({ cause }) => cause)
    .entries()
    .map(
      ([cause, replicas]): StatusReason => ({
        code: 'redis-replica-refused',
        severity: 'degraded',
        subject: status.node,
        what: `${status.node} refuses the Redis replica ${replicas.map(({ address }) => address).join(', ')}: ${cause}`,
        meaning:
          'that replica lacks data, so do not switch clients to it; the data in the cluster is unaffected',
        action: `${replicas[0]!.action}. The replica's log has the details`,
      }),
    );
  const reasons = [...status.reasons, ...found];
  return reasons.length === status.reasons.length
    ? status
    : { ...status, reasons, verdict: verdictOf(reasons) };
}

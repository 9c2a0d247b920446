/** Describes how current the rows of this node's replicas are, so that a peer can choose where to count keys. */

import type { LogProgress } from '../../wire/messages.ts';
import type { GroupsContext } from './context.ts';
import type { GroupReplica } from './replica/group-replica.ts';

export function progressOf(context: GroupsContext, replicas: readonly GroupReplica[]): LogProgress[] {
  // The logs share a disk, and keys outside them have no position. So one impaired log speaks against all of the node's rows.
  const keepsUp =
    !context.replica.isLastBatchLost && replicas.every((each) => each.canStore && !each.isCatchingUp);
  return replicas.map(({ group, log, applied, canStore, hasRows }) => {
    const { entries, storedApplied } = log;
    return {
      group: group.id,
      reach: canStore ? entries.last : { index: storedApplied, ballot: entries.ballotAt(storedApplied) ?? 0 },
      applied,
      isVoter: log.isVoter && !log.isRecovering,
      hasRows: hasRows && context.readiness.isFull,
      keepsUp,
    };
  });
}

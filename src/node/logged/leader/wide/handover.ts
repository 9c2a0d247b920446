/** Acquires the partitions that an epoch moves to a leader's group. See "Handover" in docs/internals/consensus.md. */

import { isHandedOver, type ReleaseReply } from '../../environment.ts';
import type { Draft } from '../draft.ts';
import { adoptFlushes } from './carried-flushes.ts';
import type { GroupRequests } from './group-requests.ts';

/** Asks each group that the group state awaits to release its partitions. */
export function requestHandovers(draft: Draft, requests: GroupRequests): void {
  const { state, replica } = draft;
  const { epoch } = state;
  for (const from of state.awaited) {
    if (!requests.isDue('release', from)) continue;
    requests.ask(from, { type: 'release', to: replica.group.id, epoch }, (reply) => {
      const hasWaits = Array.isArray(reply) && reply[0] === null;
      const [, marks, moving] = hasWaits ? (reply as unknown as ReleaseReply) : [null, reply, []];
      draft.moving.takeOver(
        (loanKey) => isHandedOver(draft.environment, loanKey, from, replica.group.id),
        moving,
      );
      adoptFlushes(draft.environment.context, marks);
      draft.coverLocalRows();
      if (state.epoch === epoch) draft.change({ type: 'acquire', from });
    });
  }
}

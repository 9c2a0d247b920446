/** Builds this node's view of each member from the topology and the links. */

import type { NodeId } from '../../../ports/transport.ts';
import { withOwnPorts } from '../../../topology/processes.ts';
import type { MemberDelays, MemberView } from '../../api/api.ts';
import type { Member } from '../../api/options.ts';
import type { Links } from './links.ts';

type OwnState = Pick<MemberView, 'rebuildingSince' | 'epoch' | 'settledEpoch'>;

/**
 * @param now monotonic milliseconds.
 * @param own the state that this node gossips about itself; see `MemberView`.
 */
export function memberViews(
  members: readonly Member[],
  links: Links,
  now: number,
  own: OwnState,
  delaysOf: (id: NodeId) => MemberDelays,
): readonly MemberView[] {
  return withOwnPorts(members).map((member) => {
    const link = links.get(member.id);
    const delays = delaysOf(member.id);
    if (link === undefined) return { ...selfView(member, links.incarnation, own), ...delays };
    const view = links.view(link, now);
    const via = links.viaOf(member.id);
    return {
      ...member,
      ...delays,
      live: link.live,
      silenceMs: Math.max(0, now - link.heardAt),
      replyP95Ms: link.replyTime.p95Ms,
      status: view.status,
      incarnation: view.incarnation,
      phi: view.phi,
      reachable: link.up && via === undefined,
      seenThrough: via ?? view.seenThrough,
      rebuildingSince: view.rebuildingSince,
      epoch: view.epoch,
      settledEpoch: view.settledEpoch,
    };
  });
}

function selfView(member: Member, incarnation: number, own: OwnState): Omit<MemberView, keyof MemberDelays> {
  return {
    ...member,
    live: true,
    silenceMs: 0,
    replyP95Ms: 0,
    status: 'alive',
    incarnation,
    phi: 0,
    reachable: true,
    seenThrough: undefined,
    ...own,
  };
}

/** The rule by which the slot map and the Sentinels direct clients away from a slow member. */

import type { MemberView } from '../../node/api/api.ts';

/** How long a member may be slow before clients are directed away from it. */
const slowMsMax = 4000;

/**
 * Leaves out the nodes that have been slow for some seconds, unless all have. On a busy machine every node is slow now and
 * then, which is no reason to move clients.
 */
export function withoutSlow(nodes: readonly MemberView[]): readonly MemberView[] {
  const prompt = nodes.filter(({ slowMs }) => slowMs < slowMsMax);
  return prompt.length > 0 ? prompt : nodes;
}

/** Returns the milliseconds until `withoutSlow` leaves out another node that is slow now; infinity if there is none. */
export function untilLeftOutMs(nodes: readonly MemberView[]): number {
  const newlySlow = nodes.filter(({ slowMs }) => slowMs > 0 && slowMs < slowMsMax);
  return Math.min(...newlySlow.map(({ slowMs }) => slowMsMax - slowMs));
}

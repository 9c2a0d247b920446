/**
 * The name of what a group can lend to the wide leader: one partition in one lane. With sites, the cluster's lane and a site's lane
 * give a partition to different groups, so each lane lends it separately.
 *
 * A loan key is a small integer, because logs store it, messages carry it in 16 bits, and each request looks it up in maps. Only
 * this file knows how the two parts are packed.
 */

import type { LaneScope } from '../../wire/messages.ts';
import type { Lane } from '../cluster/sites/lane.ts';

export type LoanKey = number & { readonly brand: 'LoanKey' };

export function loanKeyOf({ topology, scope }: Pick<Lane, 'topology' | 'scope'>, slot: number): LoanKey {
  return (2 * topology.read.partitionOfSlot(slot) + Number(scope === 'site')) as LoanKey;
}

export function partitionOf(loanKey: LoanKey): number {
  return loanKey >> 1;
}

export function laneOf(loanKey: LoanKey): LaneScope {
  return (loanKey & 1) === 1 ? 'site' : 'cluster';
}

/** Returns the key of the same partition in the other lane. */
export function inOtherLane(loanKey: LoanKey): LoanKey {
  return (loanKey ^ 1) as LoanKey;
}

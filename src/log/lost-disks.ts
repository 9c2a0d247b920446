/**
 * Decides whether a replica that has lost its disk may recover from the other members. It may not if they could all lack a committed
 * entry, until an operator has accepted that. See "A lost majority" in docs/internals/lost-disks.md.
 */

import type { DiskState } from './messages.ts';

export function isLost(disk: DiskState): boolean {
  return disk === 'lost' || disk === 'accepted';
}

/**
 * Returns true if the members without their data are a majority, and an operator has yet to accept the loss of one of them. That
 * majority may have been the only holders of an acknowledged write.
 * @param disks the states of the members that have reported one
 * @param removedCount the members that were removed from the cluster. Their disks are as good as lost.
 */
export function needsAcceptance(
  disks: readonly DiskState[],
  removedCount: number,
  memberCount: number,
): boolean {
  return disks.includes('lost') && 2 * (disks.filter(isLost).length + removedCount) > memberCount;
}

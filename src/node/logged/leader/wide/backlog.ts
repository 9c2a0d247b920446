/**
 * Bounds the rows that a group has yet to deliver to other groups. They are part of the group state, so every replica holds them
 * in memory. Each recipient has an equal share, so one that has lost its majority fails only the writes that are meant for it.
 */

import { CodedError } from '../../../../base/errors.ts';
import type { Group } from '../../layout.ts';
import { bytesOfRows } from '../../replica/entry.ts';
import type { GroupState } from '../../replica/group-state.ts';

const backlogBytesMax = 64 * 1024 * 1024;
/** The overhead that is counted for each delivery, besides its rows. */
const deliveryBytes = 2048;

/** Returns the ids of the groups whose undelivered rows exceed their share. */
export function congestedGroupsOf({ deliveries }: GroupState): readonly number[] {
  const congested: number[] = [];
  for (const [to, queue] of deliveries) {
    const bytes = queue.reduce((sum, { rows }) => sum + deliveryBytes + bytesOfRows(rows), 0);
    if (bytes > backlogBytesMax / deliveries.size) congested.push(to);
  }
  return congested;
}

export function backlogError({ members }: Group): CodedError {
  const message = `the replicas ${members.join(', ')} are too far behind; nothing was written; try again later`;
  return new CodedError('overloaded', 'fail', message);
}

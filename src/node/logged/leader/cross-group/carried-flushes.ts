/**
 * Flush marks travel with partitions. The reply that lends or releases a partition has the sender's marks, so no group serves a
 * partition without the flushes that its previous user has committed. See "Flushes" in docs/internals/consensus.md.
 */

import { bytesOf } from '../../../../base/bytes.ts';
import { FlushMarks } from '../../../../replica/flush-marks.ts';
import type { Timestamp } from '../../../../rows/row.ts';
import type { UpdateReply } from '../../../api/api.ts';
import { observeTime } from '../../../cluster/identity/timestamps.ts';
import type { GroupsContext } from '../../context.ts';
import { timeOfMark } from '../../replica/entry.ts';
import type { GroupState } from '../../replica/group-state.ts';
import { flushesBeyond } from '../../replica/group-state.ts';

type CarriedFlush = readonly [mark: Timestamp, database: number | null];

/** The reply must be sent only once this state is committed. */
export function carriedFlushesOf({ flushes }: GroupState): readonly CarriedFlush[] {
  return flushesBeyond(flushes, new FlushMarks()).map(({ mark, database }) => [
    bytesOf(mark),
    database ?? null,
  ]);
}

/**
 * Raises this node's marks, after which its leaders execute nothing until they have logged them. Returns false if one is too far
 * ahead of its clock, so that the partitions must not be used yet.
 * @param carried a leader of 0.5.0 sends none
 */
export function adoptFlushes(context: GroupsContext, carried: UpdateReply | undefined): boolean {
  for (const [mark, database] of (carried ?? []) as readonly CarriedFlush[]) {
    if (!context.replica.flushes.wouldRaise(mark, database ?? undefined)) continue;
    if (!observeTime(context, timeOfMark(mark))) return false;
    context.replica.flushUpTo(mark, undefined, database ?? undefined);
  }
  return true;
}

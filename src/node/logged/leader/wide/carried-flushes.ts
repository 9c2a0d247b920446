/**
 * Flush marks travel with partitions. The reply that lends or releases a partition has the sender's marks, so no group serves a
 * partition without the flushes that its previous user has committed. See "Flushes" in docs/internals/consensus.md.
 */

import { bytesOf } from '../../../../base/bytes.ts';
import { FlushMarks } from '../../../../replica/flush-marks.ts';
import type { Timestamp } from '../../../../rows/row.ts';
import type { UpdateReply } from '../../../api/api.ts';
import type { GroupsContext } from '../../context.ts';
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
 * Raises this node's marks, after which its leaders execute nothing until they have logged them. Its clock is above them
 * already, because a control request fails unless its origin has adopted the time of the answering log.
 * @param carried a leader of 0.5.0 sends none
 */
export function adoptFlushes({ replica }: GroupsContext, carried: UpdateReply | undefined): void {
  for (const [mark, database] of (carried ?? []) as readonly CarriedFlush[])
    if (replica.flushes.wouldRaise(mark, database ?? undefined))
      replica.flushUpTo(mark, undefined, database ?? undefined);
}

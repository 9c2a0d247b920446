/**
 * Carries flush marks along with partitions. The reply that lends or releases a partition includes the sender's marks. The
 * recipient could otherwise serve keys that the sender has flushed, until gossip brought the mark. See
 * docs/internals/flushes.md.
 */

import { bytesOf } from '../../../../base/bytes.ts';
import { flushMark } from '../../../../replica/flush-marks.ts';
import type { Timestamp } from '../../../../rows/row.ts';
import type { UpdateReply } from '../../../api/api.ts';
import type { GroupsContext } from '../../context.ts';
import type { GroupState } from '../../replica/group-state.ts';

type CarriedFlush = readonly [mark: Timestamp, database: number | null];

/** Returns a group's marks for a reply. The reply must wait until that state is committed, because a flush cannot be undone. */
export function carriedFlushesOf({ flushes }: GroupState): readonly CarriedFlush[] {
  return flushes.list().map(({ mark, database }) => [bytesOf(mark), database ?? null]);
}

/**
 * Raises this node's flush marks to those of a reply. The leaders on this node then execute nothing until they have logged
 * them. The node's clock is already above the marks, so no new write is flushed by mistake: a control request fails unless
 * its origin has adopted the time of the answering log.
 * @param carried null if the reply has no marks
 */
export function adoptFlushes({ replica }: GroupsContext, carried: UpdateReply): void {
  const marks = (carried ?? []) as readonly CarriedFlush[];
  replica.flushes.add(marks.map(([mark, database]) => flushMark(mark, database ?? undefined)));
}

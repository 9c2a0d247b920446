/**
 * Orders FLUSHALL and FLUSHDB with consensus records. See "Flushes" in docs/internals/consensus.md.
 *
 * A batch runs under the flush marks that its leader knows, and its record carries them. An acceptor with a
 * later mark withholds its vote; an acceptor with an earlier one adopts the record's marks.
 */

import type { ProposedRecord } from '../../replica/consensus-log.ts';
import type { FlushMark } from '../../replica/flush-marks.ts';
import type { StoredWaiter } from '../../replica/write-batch.ts';
import { writeFlushedUpTo } from '../../wire/messages.ts';
import type { Link } from '../peers/links.ts';
import { isTooFarAhead, type NodeContext, observeTimestamp } from '../shared/context.ts';

/**
 * Adopts the flush marks that are new to this node. Returns false if the timestamp of one is too far ahead.
 */
export function adoptFlushMarks(context: NodeContext, marks: readonly FlushMark[]): boolean {
  const { replica } = context;
  for (const { database, timestamp } of marks) {
    if (!replica.flushes.wouldRaise(timestamp, database)) continue;
    if (isTooFarAhead(context, timestamp)) return false;
    observeTimestamp(context, timestamp);
    replica.flushUpTo(timestamp, undefined, database);
  }
  return true;
}

/** Sends a slot's flush marks to a peer, ahead of a reply that depends on them. */
export function sendFlushMarks({ links, replica }: NodeContext, link: Link, slot: number): void {
  for (const { database, timestamp } of replica.flushes.ofSlot(slot)) {
    const writer = links.writer(link);
    if (writer !== undefined) writeFlushedUpTo(writer, 0, timestamp, database);
  }
}

/**
 * Wraps an acceptor's `vote` so that it is withheld while a flush is in progress (rule 2 of "Flushes"). The
 * records must carry all flush marks that this node knows.
 *
 * Calls `flushed` instead of voting if a flush in progress covers a slot but leaves some of its record's
 * rows alive. A record whose rows are all deleted is ordered before the flush, and gets the vote.
 */
export function voteAfterFlushes(
  context: NodeContext,
  proposed: readonly ProposedRecord[],
  vote: StoredWaiter,
  flushed: (slot: number) => void,
): StoredWaiter {
  const { openFlushes } = context;
  if (openFlushes.hasOpen) return withheld(context, proposed, vote, flushed);
  for (const { record } of proposed) openFlushes.votedFor(record);
  return vote;
}

function withheld(
  { openFlushes, replica }: NodeContext,
  proposed: readonly ProposedRecord[],
  vote: StoredWaiter,
  flushed: (slot: number) => void,
): StoredWaiter {
  const survivesFlush = ({ slot, record }: ProposedRecord): boolean =>
    replica.flushes.isAbove(slot, record.flushes) &&
    record.rows.some(({ rowKey, row }) => !replica.isFlushed(rowKey, row));
  const onFlushesEnded = (): void => {
    const survivor = proposed.find(survivesFlush);
    if (survivor !== undefined) flushed(survivor.slot);
    else {
      for (const { record } of proposed) openFlushes.votedFor(record);
      vote.stored(undefined);
    }
  };
  return {
    stored: (error) => (error === undefined ? openFlushes.after(onFlushesEnded) : vote.stored(error)),
  };
}

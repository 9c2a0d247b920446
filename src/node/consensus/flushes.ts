/**
 * Orders FLUSHALL and FLUSHDB with consensus records. See "Flushes" in docs/internals/consensus.md.
 *
 * A batch runs under the flush marks that its leader knows, and its record carries them. An acceptor with a
 * later mark withholds its vote; an acceptor with an earlier one adopts the record's marks.
 */

import type { FlushMark } from '../../replica/flush-marks.ts';
import type { RedoRecord } from '../../replica/redo-records.ts';
import type { StoredWaiter } from '../../replica/write-batch.ts';
import { writeFlushedUpTo } from '../../wire/messages.ts';
import type { Link } from '../peers/links.ts';
import { isTooFarAhead, type NodeContext, observeStamp } from '../shared/context.ts';

/**
 * Adopts the flush marks that are new to this node. Returns false if the timestamp of one is too far ahead.
 */
export function learnFlushes(context: NodeContext, marks: readonly FlushMark[]): boolean {
  const { replica } = context;
  for (const { database, stamp } of marks) {
    if (!replica.flushes.isNews(stamp, database)) continue;
    if (isTooFarAhead(context, stamp)) return false;
    observeStamp(context, stamp);
    replica.flushUpTo(stamp, undefined, database);
  }
  return true;
}

/** Sends a slot's flush marks to a peer, ahead of a reply that depends on them. */
export function tellFlushes({ links, replica }: NodeContext, link: Link, slot: number): void {
  for (const { database, stamp } of replica.flushes.ofSlot(slot)) {
    const writer = links.writer(link);
    if (writer !== undefined) writeFlushedUpTo(writer, 0, stamp, database);
  }
}

/**
 * Wraps an acceptor's `vote` so that it is withheld while a flush is in progress (rule 2 of "Flushes"). The
 * record must carry all flush marks that this node knows.
 *
 * Calls `flushed` instead of voting if a flush in progress covers the slot but leaves some of the record's
 * rows alive. A record whose rows are all deleted is ordered before the flush, and gets the vote.
 */
export function voteAfterFlushes(
  { openFlushes, replica }: NodeContext,
  slot: number,
  record: RedoRecord,
  vote: StoredWaiter,
  flushed: () => void,
): StoredWaiter {
  if (!openFlushes.isAny) {
    openFlushes.votedFor(record);
    return vote;
  }
  const closed = (): void => {
    const isAlive = [...record.rows].some(([rowKey, row]) => !replica.isFlushed(rowKey, row));
    if (isAlive && replica.flushes.isAbove(slot, record.flushes)) flushed();
    else {
      openFlushes.votedFor(record);
      vote.stored(undefined);
    }
  };
  return { stored: (error) => (error === undefined ? openFlushes.after(closed) : vote.stored(error)) };
}

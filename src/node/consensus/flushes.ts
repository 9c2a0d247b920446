/**
 * A round runs on what the flushes left that its leader knows of, and its record names them. An owner that knows a later one gives no
 * vote for it; one that does not know them learns them.
 */

import type { FlushMark } from '../../replica/flush-marks.ts';
import type { RedoRecord } from '../../replica/redo-records.ts';
import type { StoredWaiter } from '../../replica/write-batch.ts';
import { writeFlushedUpTo } from '../../wire/messages.ts';
import type { Link } from '../peers/links.ts';
import { isTooFarAhead, type NodeContext, observeStamp } from '../shared/context.ts';

/** @returns false if one is new here, and stamped by a clock too far ahead */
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

/** Tells a peer of the flushes of a slot, before the answer that they are the reason for. */
export function tellFlushes({ links, replica }: NodeContext, link: Link, slot: number): void {
  for (const { database, stamp } of replica.flushes.ofSlot(slot)) {
    const writer = links.writer(link);
    if (writer !== undefined) writeFlushedUpTo(writer, 0, stamp, database);
  }
}

/**
 * Who is to wait for the storage of a record, which names all flushes that are known here: `vote`, or somebody who first waits for those
 * that are open, and tells `flushed` in its place if one was of the slot and left rows of it alive. One that is dead as a whole came before them.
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

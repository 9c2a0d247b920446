/** Asks before a command deletes records of the change feed that no backup has archived. */

import { formatDuration } from '../../base/format.ts';
import type { FeedOptions } from '../../node/api/changes.ts';
import { ErrorReply } from '../../resp/value.ts';
import { laterPosition, positionBefore } from '../../rows/feed-position.ts';
import { LiveFeed } from '../../transfer/archive/live-feed.ts';
import { timeText } from '../../transfer/archive/ranges.ts';
import type { Cluster } from '../../transfer/cluster.ts';
import { TransferError } from '../../transfer/errors.ts';
import { fieldOf } from '../../transfer/replies.ts';
import { isConfirmed } from './confirmation.ts';

/** The records that a command may delete. */
export interface FeedLoss {
  /** A sentence without its full stop. */
  readonly cause: string;
  /** Only records before this time are affected, in Unix milliseconds. */
  readonly before: number;
}

/** A record that a shorter retention keeps for this much longer can still be archived by a scheduled run. */
const archiveMarginMs = 10 * 60_000;

export const LOSS_BY_DISABLING: FeedLoss = {
  cause: 'Turning the change feed off deletes its records',
  before: Infinity,
};

/** Returns what other options would delete of a feed that is on. */
export function lossByOptions(
  feed: FeedOptions,
  given: { readonly [Name in keyof FeedOptions]: FeedOptions[Name] | undefined },
  now: number,
): FeedLoss | undefined {
  const { prefixes = feed.prefixes, bytesMax = feed.bytesMax, retentionMs = feed.retentionMs } = given;
  const named = new Set(prefixes.includes('') ? [] : prefixes);
  if (named.symmetricDifference(new Set(feed.prefixes)).size > 0)
    return {
      cause: 'Other prefixes begin a new change feed, and delete the records of this one',
      before: Infinity,
    };
  // The limit applies to the fullest node, and a node reports too small a size for a while after its start.
  if (bytesMax < feed.bytesMax)
    return { cause: 'A smaller --max-size may delete records of the change feed', before: Infinity };
  if (retentionMs >= feed.retentionMs) return undefined;
  return {
    cause: `A shorter --retention deletes the records of the change feed once they are ${formatDuration(retentionMs)} old`,
    before: now - retentionMs + archiveMarginMs,
  };
}

/** Returns true if all affected records are archived, or the user agrees. */
export async function isLossAccepted(cluster: Cluster, { cause, before }: FeedLoss): Promise<boolean> {
  let finding: string;
  try {
    const time = await firstUnarchivedTime(cluster);
    if (time === undefined || time >= before) return true;
    finding = `No backup has archived the changes since ${timeText(time)}`;
  } catch (error) {
    if (!(error instanceof TransferError)) throw error;
    finding = `It is unknown whether a backup has archived them (${error.message})`;
  }
  return await isConfirmed(
    `${cause}.\n${finding}.\n` +
      '"dure restore --at" cannot restore changes that were never archived. To archive them, first run "dure backup LOCATION --changes-only".\n',
    'Continue',
  );
}

/** Returns the time of the oldest record that is not archived, if there is one. @throws TransferError */
async function firstUnarchivedTime(cluster: Cluster): Promise<number | undefined> {
  const live = await LiveFeed.open(cluster);
  if (live === undefined) return undefined;
  const { floor } = live.state;
  if (floor === undefined) throw new TransferError('the change feed is starting');
  const archivedUntil = await readArchivedUntil(cluster);
  const after =
    archivedUntil === 0 ? floor : laterPosition(floor, positionBefore({ time: archivedUntil, sequence: 0 }));
  for await (const { records } of live.pagesAfter(after)) if (records.length > 0) return records[0]!.time;
  return undefined;
}

/** Returns 0 if the feed was never archived. @throws TransferError */
async function readArchivedUntil(cluster: Cluster): Promise<number> {
  const reply = await cluster.call(['DURE.BACKUP', 'LAST']);
  if (reply instanceof ErrorReply) throw new TransferError(reply.text);
  return reply === null ? 0 : Number(fieldOf(reply, 'archived-until') ?? 0);
}

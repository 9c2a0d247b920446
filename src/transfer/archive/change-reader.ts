/** Reads a feed from its archive as far as that goes, and the remainder from the running cluster. */

import { compareFeedPositions, type FeedPosition } from '../../rows/feed-position.ts';
import { DamagedObject, MissingObject, type ObjectStore } from '../backup/store.ts';
import { FeedGap, type FeedIdentity, isSameFeed, type LiveFeed } from './live-feed.ts';
import { continues, intactSegments } from './ranges.ts';
import type { ChangePage } from './records.ts';
import { listSegments, readSegment } from './segment.ts';

export interface ChangeSources {
  readonly store: ObjectStore;
  readonly live: LiveFeed | undefined;
  /** Reports a file that cannot be used. Another file or the cluster may have its records. */
  warn(message: string): void;
}

/**
 * Yields each record after a position once, and never skips one. It ends at the present, or where no source has the next record.
 * @throws TransferError
 */
export async function* readChanges(
  { store, live, warn }: ChangeSources,
  feed: FeedIdentity,
  after: FeedPosition,
): AsyncGenerator<ChangePage & { readonly isArchived: boolean }> {
  let cursor = after;
  for (const segment of intactSegments(await listSegments(store), feed)) {
    if (!continues(segment, cursor)) continue;
    const page = await readSegment(store, segment).catch((error: unknown) => {
      if (!(error instanceof DamagedObject || error instanceof MissingObject)) throw error;
      warn(error.message);
    });
    if (page === undefined) continue;
    const records = page.records.filter(({ position }) => compareFeedPositions(position, cursor) > 0);
    cursor = page.cursor;
    yield { ...page, records, isArchived: true };
  }
  if (live === undefined || !isSameFeed(live.state, feed)) return;
  try {
    for await (const page of live.pagesAfter(cursor)) yield { ...page, isArchived: false };
  } catch (error) {
    if (!(error instanceof FeedGap)) throw error;
  }
}

/**
 * Records where the archive of each feed ends, because the remaining segments do not show that the last ones are missing.
 *
 * The record is an empty object with the file name of the last segment, in a folder of its own. It is written after that segment, and
 * never overwritten, so two writers need no lock. It is only a lower bound: a run may be killed in between, and release 0.6.0 wrote none.
 */

import { compareFeedPositions } from '../../rows/feed-position.ts';
import { CHANGES, ENDS } from '../backup/layout.ts';
import type { ObjectStore } from '../backup/store.ts';
import { isSameFeed } from './live-feed.ts';
import { listSegments, type Segment, segmentOf } from './segment.ts';

export interface Archive {
  /** As `listSegments` returns them. */
  readonly segments: readonly Segment[];
  /** The segments that once ended a feed's archive, and whose records and times no other has. */
  readonly lostEnds: readonly Segment[];
}

export function endName(segment: Pick<Segment, 'name'>): string {
  return ENDS + segment.name.slice(CHANGES.length);
}

export async function listEnds(store: ObjectStore): Promise<Segment[]> {
  return (await store.list(ENDS)).flatMap(({ name }) => segmentOf(CHANGES + name.slice(ENDS.length)) ?? []);
}

/** Records a stored segment as the end of its feed, and deletes the earlier records. */
export async function recordEnd(store: ObjectStore, name: string): Promise<void> {
  const segment = segmentOf(name)!;
  const earlier = (await listEnds(store)).filter(
    (end) => end.name !== name && isSameFeed(end, segment) && compareFeedPositions(end.end, segment.end) <= 0,
  );
  await store.write(endName(segment), []);
  await store.remove(earlier.map(endName));
}

export async function listArchive(store: ObjectStore): Promise<Archive> {
  // The ends are listed first, so that a run in between adds no end without its segment.
  const ends = await listEnds(store);
  const segments = await listSegments(store);
  const reaches = (segment: Segment, end: Segment): boolean =>
    isSameFeed(segment, end) && compareFeedPositions(segment.end, end.end) >= 0 && segment.until >= end.until;
  return { segments, lostEnds: ends.filter((end) => !segments.some((segment) => reaches(segment, end))) };
}

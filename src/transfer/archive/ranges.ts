/** Finds how far the archive continues each backup, and so the times that can be restored. It reads no file. */

import {
  compareFeedPositions,
  type FeedPosition,
  POSITION_MAX,
  positionText,
} from '../../rows/feed-position.ts';
import type { BackupSummary, Listing } from '../backup/catalog.ts';
import type { Archive } from './ends.ts';
import { type FeedIdentity, type FeedState, isSameFeed } from './live-feed.ts';
import type { Segment } from './segment.ts';

/** The end of the records that follow a position without a gap. */
export interface Reach {
  readonly cursor: FeedPosition;
  /** See `ChangePage.until`. It is 0 if no segment has the position. */
  readonly until: number;
  /** The first segment after the gap, if there is one. */
  readonly next: Segment | undefined;
}

/** The times to which one backup can be restored, in Unix milliseconds and inclusive. */
export interface RestorableRange extends FeedIdentity {
  readonly backup: string;
  readonly from: number;
  readonly until: number;
  /** The positions at those two times. */
  readonly first: FeedPosition;
  readonly last: FeedPosition;
}

export type TimeRange = Pick<RestorableRange, 'clusterId' | 'from' | 'until'>;

export function timeText(time: number): string {
  return new Date(time).toISOString();
}

/** Returns the segments of a feed that are not known to be damaged. */
export function intactSegments(segments: readonly Segment[], feed: FeedIdentity): Segment[] {
  return segments.filter((segment) => segment.problem === undefined && isSameFeed(segment, feed));
}

/** Returns true if a reader at the cursor can continue with the segment. */
export function continues({ after, end }: Segment, cursor: FeedPosition): boolean {
  return compareFeedPositions(after, cursor) <= 0 && compareFeedPositions(cursor, end) <= 0;
}

/** @param segments as `listSegments` returns them */
export function reachOf(segments: readonly Segment[], feed: FeedIdentity, after: FeedPosition): Reach {
  let cursor = after;
  let until = 0;
  for (const segment of intactSegments(segments, feed)) {
    if (compareFeedPositions(segment.after, cursor) > 0) return { cursor, until, next: segment };
    if (!continues(segment, cursor)) continue;
    cursor = segment.end;
    until = Math.max(until, segment.until);
  }
  return { cursor, until, next: undefined };
}

/** Returns the feed that continues a backup. */
export function feedOf({
  clusterId,
  changes,
}: Pick<BackupSummary, 'clusterId' | 'changes'>): (FeedIdentity & NonNullable<typeof changes>) | undefined {
  return clusterId === undefined || changes === undefined ? undefined : { clusterId, ...changes };
}

/** Returns true if a segment is of the feed that continues one of the backups, and does not end before that backup. */
export function isNeededBy(
  backups: readonly Pick<BackupSummary, 'clusterId' | 'changes'>[],
  segment: Segment,
): boolean {
  return backups
    .map(feedOf)
    .some(
      (feed) =>
        feed !== undefined && isSameFeed(feed, segment) && compareFeedPositions(feed.after, segment.end) <= 0,
    );
}

/** Returns a range for each intact backup that has one, in the same order. @param live the running cluster's feed */
export function restorableRanges(
  backups: Listing['backups'],
  segments: readonly Segment[],
  live?: FeedState,
): RestorableRange[] {
  return backups.flatMap((backup) => {
    const feed = feedOf(backup);
    if (feed === undefined || backup.problems.length > 0) return [];
    const { clusterId, generation, after, end: first, time: from } = feed;
    const reach = reachOf(segments, feed, after);
    const isLive =
      live?.floor !== undefined &&
      isSameFeed(live, feed) &&
      compareFeedPositions(live.floor, reach.cursor) <= 0;
    const [last, until] = isLive ? [POSITION_MAX, live.time] : [reach.cursor, reach.until];
    if (until < from || compareFeedPositions(last, first) < 0) return [];
    return { clusterId, generation, backup: backup.id, from, until, first, last };
  });
}

/** Joins the overlapping ranges of each cluster. The result is newest first. */
export function mergedRanges(ranges: readonly TimeRange[]): TimeRange[] {
  const merged: { clusterId: string; from: number; until: number }[] = [];
  for (const { clusterId, from, until } of ranges.toSorted((a, b) => a.from - b.from)) {
    const earlier = merged.findLast((range) => range.clusterId === clusterId);
    if (earlier !== undefined && from <= earlier.until) earlier.until = Math.max(earlier.until, until);
    else merged.push({ clusterId, from, until });
  }
  return merged.reverse();
}

/** Returns one line for each range. */
export function describeRanges(ranges: readonly TimeRange[]): string[] {
  const hasSeveralClusters = new Set(ranges.map(({ clusterId }) => clusterId)).size > 1;
  return mergedRanges(ranges).map(
    ({ clusterId, from, until }) =>
      `  ${timeText(from)} to ${timeText(until)}${hasSeveralClusters ? `  cluster id ${clusterId}` : ''}`,
  );
}

/**
 * Describes each damaged segment, and each place at which the archive once continued a backup and no longer does. A gap that was
 * reported when it arose is not among them.
 */
export function archiveProblems(
  backups: readonly Pick<BackupSummary, 'id' | 'clusterId' | 'changes'>[],
  { segments, lostEnds }: Archive,
): string[] {
  const problems = new Set(segments.flatMap(({ problem }) => problem ?? []));
  for (const backup of backups) {
    const feed = feedOf(backup);
    if (feed === undefined) continue;
    const { cursor, until, next } = reachOf(segments, feed, feed.after);
    if (next !== undefined && !next.isFirst)
      problems.add(
        `the archive of changes lacks a file: the records from ${positionText(cursor)} to ${positionText(next.after)} are missing`,
      );
    else if (until < feed.time || compareFeedPositions(cursor, feed.end) < 0)
      problems.add(
        `the archive of changes lacks a file: the records that follow backup ${backup.id} are missing`,
      );
  }
  for (const end of lostEnds)
    if (isNeededBy(backups, end))
      problems.add(
        `the archive of changes lacks its last files: it was complete until ${timeText(end.until)}`,
      );
  return [...problems];
}

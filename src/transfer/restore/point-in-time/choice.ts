/** Chooses the backup from which a restore reaches a time or a record. */

import { compareFeedPositions, type FeedPosition, positionText } from '../../../rows/feed-position.ts';
import type { FeedState } from '../../archive/live-feed.ts';
import {
  archiveProblems,
  describeRanges,
  type RestorableRange,
  restorableRanges,
  timeText,
} from '../../archive/ranges.ts';
import { listSegments } from '../../archive/segment.ts';
import { listBackups } from '../../backup/catalog.ts';
import { selectBackupIds } from '../../backup/repository.ts';
import type { ObjectStore } from '../../backup/store.ts';
import { TransferError } from '../../errors.ts';

/** A time in Unix milliseconds, or the instant just before a record of the change feed. */
export type RestorePoint = { readonly time: number } | { readonly before: FeedPosition };

export interface ChoiceRequest {
  /** `latest` is the end of the archive. */
  readonly point: RestorePoint | 'latest';
  /** The backup to start from, if the user has named one. */
  readonly id: string | undefined;
  /** The id of the cluster that is restored, and its feed. */
  readonly targetId: string | undefined;
  readonly live: FeedState | undefined;
}

/** Returns the point as `--at` takes it. */
export function pointText(point: RestorePoint): string {
  return 'time' in point ? timeText(point.time) : positionText(point.before);
}

export function describePoint(point: RestorePoint): string {
  return 'time' in point ? pointText(point) : `just before record ${pointText(point)}`;
}

function contains({ from, until, first, last }: RestorableRange, point: RestorePoint): boolean {
  if ('time' in point) return from <= point.time && point.time <= until;
  return compareFeedPositions(first, point.before) < 0 && compareFeedPositions(point.before, last) <= 0;
}

/**
 * Returns the latest backup that precedes the point, and that the feed continues up to it. It does not matter whether it has shrunk.
 * @throws TransferError that lists the times that can be restored
 */
export async function chooseBackup(
  store: ObjectStore,
  { point, id, targetId, live }: ChoiceRequest,
): Promise<{ readonly id: string; readonly point: RestorePoint }> {
  const { backups, unreadable } = await listBackups(store, await selectBackupIds(store, id));
  const segments = await listSegments(store);
  const ranges = restorableRanges(backups, segments, point === 'latest' ? undefined : live);
  const suitable = point === 'latest' ? ranges : ranges.filter((range) => contains(range, point));
  // The latest state of a cluster that replaces a lost one may be its empty one, so `latest` does not prefer the target's own.
  const own = point === 'latest' ? [] : suitable.filter(({ clusterId }) => clusterId === targetId);
  const byCluster = [...Map.groupBy(own.length > 0 ? own : suitable, ({ clusterId }) => clusterId).values()];
  const [chosen, ...others] = byCluster.map(([newest]) => newest!);
  if (chosen !== undefined && others.length === 0)
    return { id: chosen.backup, point: point === 'latest' ? { time: chosen.until } : point };
  if (chosen !== undefined) {
    const lines = [chosen, ...others].map(
      ({ backup, clusterId, until }) =>
        `\n  --backup ${backup}  for cluster id ${clusterId}, until ${timeText(until)}`,
    );
    throw new TransferError(
      `${store.location} holds the changes of several clusters. Nothing was written. Name the backup to start from:${lines.join('')}`,
    );
  }
  const source = id === undefined ? store.location : `backup ${id}`;
  const problems = [...backups, ...unreadable].flatMap((backup) => backup.problems.slice(0, 1));
  throw new TransferError(
    [
      `cannot restore ${source} to ${point === 'latest' ? 'any time' : describePoint(point)}. Nothing was written.`,
      ...problems,
      ...archiveProblems(backups, segments),
      ...(ranges.length > 0
        ? ['These times can be restored:', ...describeRanges(ranges)]
        : [
            '--at needs an intact backup from while the change feed was on ("dure changes enable"). Without --at, a backup is restored as it is.',
          ]),
    ].join('\n'),
  );
}

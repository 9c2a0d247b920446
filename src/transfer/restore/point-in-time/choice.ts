/** Chooses the backup from which a restore reaches a time or a record. */

import { compareFeedPositions, type FeedPosition, positionText } from '../../../rows/feed-position.ts';
import { type Archive, listArchive } from '../../archive/ends.ts';
import type { FeedState } from '../../archive/live-feed.ts';
import {
  archiveProblems,
  describeRanges,
  type RestorableRange,
  restorableRanges,
  timeText,
} from '../../archive/ranges.ts';
import { listBackups } from '../../backup/catalog.ts';
import { listBackupIds } from '../../backup/manifest.ts';
import { selectBackupIds } from '../../backup/repository.ts';
import type { ObjectStore } from '../../backup/store.ts';
import { TransferError } from '../../errors.ts';

/** A time in Unix milliseconds, or the instant just before a record of the change feed. */
export type RestorePoint = { readonly time: number } | { readonly before: FeedPosition };

export interface ChoiceRequest {
  /** `latest` is the end of the archive, and is refused if the location has or had newer data. */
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
  const archive = await listArchive(store);
  const ranges = restorableRanges(backups, archive.segments, point === 'latest' ? undefined : live);
  const suitable = point === 'latest' ? ranges : ranges.filter((range) => contains(range, point));
  // The latest state of a cluster that replaces a lost one may be its empty one, so `latest` does not prefer the target's own.
  const own = point === 'latest' ? [] : suitable.filter(({ clusterId }) => clusterId === targetId);
  const byCluster = [...Map.groupBy(own.length > 0 ? own : suitable, ({ clusterId }) => clusterId).values()];
  const [chosen, ...others] = byCluster.map(([newest]) => newest!);
  if (chosen !== undefined && others.length === 0) {
    if (point !== 'latest') return { id: chosen.backup, point };
    await refuseIfNewerExists(store, archive, chosen, id !== undefined);
    return { id: chosen.backup, point: { time: chosen.until } };
  }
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
      ...archiveProblems(backups, archive),
      ...(ranges.length > 0
        ? ['These times can be restored:', ...describeRanges(ranges)]
        : [
            '--at needs an intact backup from while the change feed was on ("dure changes enable"). Without --at, a backup is restored as it is.',
          ]),
    ].join('\n'),
  );
}

/**
 * A range ends before the location's newest data if the feed was off during a later backup, if that backup is damaged, or if the
 * archive lacks a file.
 *
 * @param isNamed the user has chosen the backup, so a later one counts only if it is of the same cluster and beyond the range
 * @throws TransferError that names the choices
 */
async function refuseIfNewerExists(
  store: ObjectStore,
  { segments, lostEnds }: Archive,
  { backup, clusterId, generation, until, last }: RestorableRange,
  isNamed: boolean,
): Promise<void> {
  const later = await listBackups(
    store,
    (await listBackupIds(store)).filter((id) => id > backup),
  );
  const newer = [
    ...later.backups.filter((each) => !isNamed || (each.clusterId === clusterId && each.time > until)),
    ...later.unreadable,
  ].sort((a, b) => (a.id < b.id ? 1 : -1));
  const beyond = [...segments, ...lostEnds].filter(
    (each) =>
      each.clusterId === clusterId &&
      (each.generation === generation
        ? compareFeedPositions(each.end, last) > 0
        : each.generation > generation),
  );
  const [newest] = newer;
  if (newest === undefined && beyond.length === 0) return;
  const archivedUntil = beyond.reduce((time, each) => Math.max(time, each.until), until);
  // A shrunk backup may be the first, empty one of the cluster that waits for this restore.
  const good = later.backups.find(
    (each) => newer.includes(each) && each.problems.length + each.losses.length === 0,
  );
  const reason =
    newest === undefined
      ? `changes were archived until ${timeText(archivedUntil)}, and some in between are missing or damaged`
      : `backup ${newest.id} is newer, and ${newest.problems.length > 0 ? 'is damaged' : 'the archive does not continue it'}`;
  throw new TransferError(
    [
      `--at latest would not restore the newest data in ${store.location}: the changes after backup ${backup} end at ${timeText(until)}, but ${reason}. Nothing was written. Use instead:`,
      ...(good === undefined ? [] : [`  --backup ${good.id}  without --at, for that backup as it is`]),
      `  --at ${timeText(until)} --backup ${backup}  for the state at that time`,
    ].join('\n'),
  );
}

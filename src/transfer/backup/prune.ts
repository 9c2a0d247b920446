/**
 * Deletes old backups, and then the files that no backup needs, among them the archived changes from before the oldest backup. Each cluster id is counted on its own, so the backups of a new, empty
 * cluster never displace those of the cluster that it replaces.
 *
 * Manifests are deleted first, so an interrupted prune leaves only unused files. A file is deleted only if it was
 * listed before a period in which the manifests were read, and at whose start and end no backup held a lease. Its
 * writer had then finished, and a backup that starts later reuses only files of the manifests that were read.
 */

import { endName, listEnds } from '../archive/ends.ts';
import { isNeededBy } from '../archive/ranges.ts';
import { segmentOf } from '../archive/segment.ts';
import { TransferError } from '../errors.ts';
import { type BackupSummary, listBackups, readCatalog, summaryOf } from './catalog.ts';
import {
  CHANGES,
  DATA,
  damageMarkerName,
  LEASES,
  leaseName,
  MANIFESTS,
  manifestName,
  unmarkedName,
  writerOf,
} from './layout.ts';
import { listLeases } from './lease.ts';
import { listBackupIds, objectsOf } from './manifest.ts';
import type { ObjectStore, UnfinishedWrite } from './store.ts';

export interface PruneOptions {
  /** Keep this many of each cluster's newest good backups: those that have not shrunk, with no file known to be missing or damaged. At least 1. */
  readonly keep: number;
  /** Also keep every backup from this time on, in Unix milliseconds. */
  readonly keepSince: number;
  /** Delete all backups with this cluster id, or with `none` those that have no id. */
  readonly droppedCluster?: string | undefined;
  readonly isDryRun: boolean;
  warn(message: string): void;
}

export interface PruneResult {
  /** Newest first, like `deleted`. */
  readonly kept: readonly BackupSummary[];
  readonly deleted: readonly BackupSummary[];
  /** The number and size of the deleted data files. */
  readonly files: number;
  readonly bytes: number;
  /** The backups that hold a lease. If there are any, no data file was deleted. */
  readonly running: readonly string[];
}

export async function prune(store: ObjectStore, options: PruneOptions): Promise<PruneResult> {
  const kept: BackupSummary[] = [];
  const deleted: BackupSummary[] = [];
  const { droppedCluster } = options;
  const goodCounts = new Map<string, number>();
  const { backups, unreadable } = await listBackups(store, await listBackupIds(store));
  if (unreadable[0] !== undefined) throw unreadableError(unreadable[0].problems, 'Nothing was deleted');
  for (const { problems, ...backup } of backups) {
    const { id, time, clusterId = 'none', losses } = backup;
    const goodCount = goodCounts.get(clusterId) ?? 0;
    const isRecent = goodCount < Math.max(1, options.keep) || time >= options.keepSince;
    const isKept = isRecent && clusterId !== droppedCluster;
    (isKept ? kept : deleted).push(backup);
    if (problems.length + losses.length === 0) goodCounts.set(clusterId, goodCount + 1);
    else if (isKept && problems.length > 0)
      options.warn(`backup ${id} is damaged, so it is not counted: ${problems[0]}`);
  }
  if (droppedCluster !== undefined) checkDropped(store, droppedCluster, deleted, goodCounts);
  const deletedIds = deleted.map(({ id }) => id);
  if (!options.isDryRun) await store.remove(deletedIds.map(manifestName));
  return { kept, deleted, ...(await deleteUnusedFiles(store, new Set(deletedIds), options)) };
}

/** @throws TransferError if the cluster has no backup here, or has the last good one */
function checkDropped(
  { location }: ObjectStore,
  dropped: string,
  deleted: readonly BackupSummary[],
  goodCounts: ReadonlyMap<string, number>,
): void {
  if (!deleted.some(({ clusterId = 'none' }) => clusterId === dropped))
    throw new TransferError(
      `no backup has the cluster id ${JSON.stringify(dropped)}; "dure backup list ${location}" shows them. Nothing was deleted.`,
    );
  if ([...goodCounts.keys()].every((id) => id === dropped))
    throw new TransferError(`no good backup would be left in ${location}. Nothing was deleted.`);
}

async function deleteUnusedFiles(
  store: ObjectStore,
  deletedIds: ReadonlySet<string>,
  { isDryRun, warn }: PruneOptions,
): Promise<Pick<PruneResult, 'files' | 'bytes' | 'running'>> {
  const own = (await store.list(DATA)).filter(({ name }) => writerOf(name) !== undefined);
  const unused = new Map(own.map(({ name, bytes }) => [name, bytes]));
  const archived = await store.list(CHANGES);
  const ends = await listEnds(store);
  const remaining: BackupSummary[] = [];
  const unfinished = await listUnfinished(store, warn);
  const before = await listLeases(store);
  for await (const { manifest, problems } of readCatalog(store, await listBackupIds(store))) {
    if (manifest === undefined) throw unreadableError(problems, 'No data file was deleted');
    if (deletedIds.has(manifest.id)) continue;
    remaining.push(summaryOf(manifest));
    for (const { name } of manifest.files.flatMap(objectsOf)) {
      unused.delete(name);
      unused.delete(damageMarkerName(name));
    }
  }
  // `dure backup --changes-only` takes no lease, because it writes only what the latest backup needs.
  const isUnusedSegment = (name: string): boolean => {
    const segment = segmentOf(unmarkedName(name));
    return segment !== undefined && !isNeededBy(remaining, segment);
  };
  for (const { name, bytes } of archived) if (isUnusedSegment(name)) unused.set(name, bytes);
  const { live, expired } = await listLeases(store);
  const running = [...new Set([...before.live, ...live])];
  if (running.length > 0) return { files: 0, bytes: 0, running };
  if (!isDryRun) {
    const unusedEnds = ends.filter((end) => !isNeededBy(remaining, end)).map(endName);
    await store.remove([...unusedEnds, ...unused.keys(), ...expired.map(leaseName)]);
    for (const { name, discard } of unfinished) {
      if (isUnusedSegment(name)) await discard();
      // A backup that is just starting may be writing its first lease.
      const writer = writerOf(name);
      if (writer !== undefined && (name !== leaseName(writer) || expired.includes(writer))) await discard();
    }
  }
  return { files: unused.size, bytes: [...unused.values()].reduce((sum, bytes) => sum + bytes, 0), running };
}

/** A failure is only a warning, because S3 requires a separate permission for this. */
async function listUnfinished(store: ObjectStore, warn: PruneOptions['warn']): Promise<UnfinishedWrite[]> {
  try {
    return (
      await Promise.all([DATA, CHANGES, MANIFESTS, LEASES].map((folder) => store.listUnfinished(folder)))
    ).flat();
  } catch (error) {
    if (!(error instanceof TransferError)) throw error;
    warn(error.message);
    return [];
  }
}

function unreadableError(problems: readonly string[], outcome: string): TransferError {
  return new TransferError(
    `${problems[0]}. ${outcome}, because the files of that backup are unknown. ` +
      'Replace the manifest with a good copy, or delete it to give up that backup.',
  );
}

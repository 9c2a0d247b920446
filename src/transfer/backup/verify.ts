/** Verifies the checksums of backups, and of the archived changes that follow them. A file that several backups share is read once. */

import { listArchive } from '../archive/ends.ts';
import { archiveProblems, isNeededBy } from '../archive/ranges.ts';
import { readSegment, segmentOf } from '../archive/segment.ts';
import { TransferError } from '../errors.ts';
import { type BackupSummary, readCatalog, summaryOf } from './catalog.ts';
import { checksumProblems, listSizes, readVerified } from './integrity.ts';
import { CHANGES, damageMarkerName } from './layout.ts';
import { type ExpectedObject, objectsOf } from './manifest.ts';
import { selectBackupIds } from './repository.ts';
import type { ObjectStore } from './store.ts';

export interface Verification {
  /** Newest first. `problems` names each missing or damaged file. */
  readonly backups: readonly {
    readonly id: string;
    /** Both are undefined if the manifest is damaged. */
    readonly cluster: string | undefined;
    readonly clusterId: string | undefined;
    readonly problems: readonly string[];
  }[];
  /** Describes each missing or damaged file of the change feed's archive. */
  readonly archiveProblems: readonly string[];
  readonly files: number;
  readonly bytes: number;
}

/** @param id the backup to verify; all if undefined */
export async function verifyBackups(
  store: ObjectStore,
  id: string | undefined,
  onProgress: (share: number) => void,
  warn: (message: string) => void,
): Promise<Verification> {
  const ids = await selectBackupIds(store, id);
  const objects = new Map<string, ExpectedObject>();
  let summaries: BackupSummary[] = [];
  for await (const { manifest } of readCatalog(store, ids)) {
    if (manifest === undefined) continue;
    summaries.push(summaryOf(manifest));
    for (const object of manifest.files.flatMap(objectsOf)) objects.set(object.name, object);
  }
  const { segments, lostEnds } = await listArchive(store);
  for (const segment of segments) if (isNeededBy(summaries, segment)) objects.set(segment.name, segment);
  const bad = await checksumProblems(store, [...objects.values()], onProgress, (object) =>
    readAsRestore(store, object),
  );
  await updateMarkers(store, objects.values(), bad).catch((error: unknown) => {
    if (!(error instanceof TransferError)) throw error;
    warn(`${error.message}; later backups and prune will not know the result of this verification`);
  });
  // This second pass skips a backup that was pruned meanwhile, which lacks files but is not damaged.
  const backups: Verification['backups'][number][] = [];
  for await (const entry of readCatalog(store, ids)) {
    const problems = entry.manifest?.files.flatMap(objectsOf).flatMap(({ name }) => bad.get(name) ?? []);
    const { cluster, clusterId } = entry.manifest ?? {};
    backups.push({ id: entry.id, cluster, clusterId, problems: problems ?? entry.problems });
  }
  summaries = summaries.filter((summary) => backups.some((backup) => backup.id === summary.id));
  const needed = segments
    .filter((segment) => isNeededBy(summaries, segment))
    .map((segment) => ({ ...segment, problem: bad.get(segment.name) }));
  const bytes = [...objects.values()].reduce((sum, object) => sum + object.bytes, 0);
  return {
    backups,
    archiveProblems: archiveProblems(summaries, { segments: needed, lostEnds }),
    files: objects.size,
    bytes,
  };
}

/** A restore also refuses a segment whose name does not match its content. */
async function* readAsRestore(
  store: ObjectStore,
  object: ExpectedObject,
): AsyncGenerator<{ readonly length: number }> {
  const segment = segmentOf(object.name);
  if (segment === undefined) return yield* readVerified(store, object);
  await readSegment(store, segment);
  yield { length: segment.bytes };
}

/** Marks the damage that a listing does not show, so that no backup reuses the file and `prune` keeps a good backup. */
async function updateMarkers(
  store: ObjectStore,
  objects: Iterable<ExpectedObject>,
  bad: ReadonlyMap<string, string>,
): Promise<void> {
  const sizes = new Map([...(await listSizes(store)), ...(await listSizes(store, CHANGES))]);
  for (const { name, bytes } of objects) {
    const marker = damageMarkerName(name);
    const problem = bad.get(name);
    if (problem === undefined && sizes.has(marker)) await store.remove([marker]);
    if (problem !== undefined && sizes.get(name) === bytes)
      await store.write(marker, [Buffer.from(`${problem}\n`)]);
  }
}

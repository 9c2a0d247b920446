/** Verifies the checksums of backups. A file that several backups share is read once. */

import { TransferError } from '../errors.ts';
import { readCatalog } from './catalog.ts';
import { checksumProblems, listSizes } from './integrity.ts';
import { damageMarkerName } from './layout.ts';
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
  for await (const { manifest } of readCatalog(store, ids))
    for (const object of manifest?.files.flatMap(objectsOf) ?? []) objects.set(object.name, object);
  const bad = await checksumProblems(store, [...objects.values()], onProgress);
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
  const bytes = [...objects.values()].reduce((sum, object) => sum + object.bytes, 0);
  return { backups, files: objects.size, bytes };
}

/** Marks the damage that a listing does not show, so that no backup reuses the file and `prune` keeps a good backup. */
async function updateMarkers(
  store: ObjectStore,
  objects: Iterable<ExpectedObject>,
  bad: ReadonlyMap<string, string>,
): Promise<void> {
  const sizes = await listSizes(store);
  for (const { name, bytes } of objects) {
    const marker = damageMarkerName(name);
    const problem = bad.get(name);
    if (problem === undefined && sizes.has(marker)) await store.remove([marker]);
    if (problem !== undefined && sizes.get(name) === bytes)
      await store.write(marker, [Buffer.from(`${problem}\n`)]);
  }
}

/** Summarizes the backups in a repository, for `list`, `verify`, `prune` and `restore`. */

import { endOfSnapshot } from '../../node/api/snapshot-changes.ts';
import type { FeedPosition } from '../../rows/feed-position.ts';
import { knownProblems, listSizes } from './integrity.ts';
import { writerOf } from './layout.ts';
import {
  type BackupChanges,
  keyCountOf,
  listBackupIds,
  type Manifest,
  measuredOf,
  objectsOf,
  readManifest,
} from './manifest.ts';
import { assessAll, type Loss, type Measured } from './shrinkage.ts';
import { DamagedObject, MissingObject, type ObjectStore } from './store.ts';

export interface BackupSummary {
  readonly id: string;
  /** Unix milliseconds. */
  readonly time: number;
  readonly cluster: string;
  readonly clusterId: string | undefined;
  readonly keys: number;
  readonly databases: Readonly<Record<string, number>>;
  /** The size of all files that it needs. */
  readonly bytes: number;
  /** The size of the files that it added. */
  readonly newBytes: number;
  readonly omissions: readonly string[];
  /** Not empty if it has shrunk sharply. */
  readonly losses: readonly Loss[];
  /** Absent unless the change feed continues it. See `endOfSnapshot` for `end`. */
  readonly changes?: Omit<BackupChanges, 'included'> & { readonly end: FeedPosition };
}

export interface Listing {
  /** Newest first. `problems` describes each file that is known to be missing or damaged. */
  readonly backups: readonly (BackupSummary & { readonly problems: readonly string[] })[];
  /** The backups with a damaged manifest, newest first. */
  readonly unreadable: readonly Pick<CatalogEntry, 'id' | 'problems'>[];
}

export interface CatalogEntry {
  readonly id: string;
  /** Undefined if the manifest is damaged. */
  readonly manifest: Manifest | undefined;
  /** Describes a damaged manifest, or each file that is known to be missing or damaged. */
  readonly problems: readonly string[];
}

export function summaryOf(manifest: Manifest): BackupSummary {
  const { id, time, cluster, clusterId, databases, omissions, changes } = manifest;
  let bytes = 0;
  let newBytes = 0;
  for (const object of manifest.files.flatMap(objectsOf)) {
    bytes += object.bytes;
    if (writerOf(object.name) === id) newBytes += object.bytes;
  }
  const losses = manifest.assessment?.losses ?? [];
  return {
    id,
    time,
    cluster,
    clusterId,
    keys: keyCountOf(manifest),
    databases,
    bytes,
    newBytes,
    omissions,
    losses,
    ...(changes && {
      changes: {
        generation: changes.generation,
        time: changes.time,
        after: changes.after,
        end: endOfSnapshot(changes),
      },
    }),
  };
}

/** Summarizes the backups, with the losses of those that an earlier release has made. @param ids see `readCatalog` */
export async function listBackups(store: ObjectStore, ids: readonly string[]): Promise<Listing> {
  const readable: (Measured & { summary: Listing['backups'][number] })[] = [];
  const unreadable: Listing['unreadable'][number][] = [];
  for await (const { id, manifest, problems } of readCatalog(store, ids)) {
    if (manifest === undefined) unreadable.push({ id, problems });
    else readable.push({ ...measuredOf(manifest), summary: { ...summaryOf(manifest), problems } });
  }
  const backups = assessAll(readable).map(({ summary, assessment }) => ({
    ...summary,
    losses: assessment.losses,
  }));
  return { backups, unreadable };
}

/**
 * Reads the manifests one at a time, since each can be large. Skips those that have been pruned meanwhile.
 * @param ids listed before this call, so that all their files are in the listing that it makes
 */
export async function* readCatalog(store: ObjectStore, ids: readonly string[]): AsyncGenerator<CatalogEntry> {
  const sizes = await listSizes(store);
  for (const id of ids) {
    try {
      const manifest = await readManifest(store, id);
      yield { id, manifest, problems: knownProblems(store, sizes, manifest.files.flatMap(objectsOf)) };
    } catch (error) {
      if (error instanceof DamagedObject) yield { id, manifest: undefined, problems: [error.message] };
      else if (!(error instanceof MissingObject)) throw error;
    }
  }
}

/** Yields the readable manifests, newest first. Unlike `readCatalog`, it lists no data files. */
export async function* readManifests(store: ObjectStore): AsyncGenerator<Manifest> {
  for (const id of await listBackupIds(store)) {
    try {
      yield await readManifest(store, id);
    } catch (error) {
      if (!(error instanceof DamagedObject || error instanceof MissingObject)) throw error;
    }
  }
}

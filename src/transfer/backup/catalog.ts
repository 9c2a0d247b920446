/** Summarizes the backups in a repository, for `list`, `verify` and `prune`. */

import { knownProblems, listSizes } from './integrity.ts';
import { writerOf } from './layout.ts';
import { keyCountOf, type Manifest, objectsOf, readManifest } from './manifest.ts';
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
}

export interface CatalogEntry {
  readonly id: string;
  /** Undefined if the manifest is damaged. */
  readonly manifest: Manifest | undefined;
  /** Describes a damaged manifest, or each file that is known to be missing or damaged. */
  readonly problems: readonly string[];
}

export function summaryOf(manifest: Manifest): BackupSummary {
  const { id, time, cluster, clusterId, databases, omissions } = manifest;
  let bytes = 0;
  let newBytes = 0;
  for (const object of manifest.files.flatMap(objectsOf)) {
    bytes += object.bytes;
    if (writerOf(object.name) === id) newBytes += object.bytes;
  }
  return { id, time, cluster, clusterId, keys: keyCountOf(manifest), databases, bytes, newBytes, omissions };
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

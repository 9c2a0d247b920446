/**
 * Creates a backup: takes a lease, stores the records that the previous backup lacks, and writes the manifest.
 * If the snapshot is lost, the next one reuses the files stored so far, as it does those of the previous backup.
 * A backup that fails deletes its files if it can; otherwise `prune` does.
 */

import { formatCount } from '../../base/format.ts';
import { describeCluster } from '../cluster-identity.ts';
import { TransferError } from '../errors.ts';
import type { ClusterMetadata } from '../metadata.ts';
import type { Snapshot } from '../snapshot.ts';
import { DataWriter, FILE_LIMITS, type FileLimits } from './data-writer.ts';
import { knownProblems, listSizes } from './integrity.ts';
import { fingerprintsName, manifestName, nextId, recordsName } from './layout.ts';
import { Lease } from './lease.ts';
import {
  type BackupChanges,
  type FileUse,
  listBackupIds,
  type Manifest,
  measuredOf,
  objectsOf,
  readManifest,
  writeManifest,
} from './manifest.ts';
import { ReusedFiles } from './reuse.ts';
import {
  type Assessed,
  asBaseline,
  assess,
  assessAll,
  type Exemption,
  isShrunk,
  type Measured,
  predecessorOf,
} from './shrinkage.ts';
import { DamagedObject, MissingObject, type ObjectStore } from './store.ts';

export interface BackupSource {
  readonly cluster: string;
  readonly clusterId: string | undefined;
  /** The version of Dure that makes the backup. */
  readonly version: string;
  readonly metadata: ClusterMetadata;
  /** See `Manifest.omissions`. */
  readonly omissions: readonly string[];
  /** Calls `use` with a snapshot, and again with another if the first is lost. */
  withSnapshot<T>(use: (snapshot: Snapshot) => Promise<T>): Promise<T>;
  /** Called by `use` after the last page, if the change feed is on. See `BackupFeed.confirm`. */
  readonly confirm?: ((snapshot: Snapshot) => Promise<BackupChanges | undefined>) | undefined;
}

export interface BackupProgress {
  /** The number of snapshots so far. The share, the keys and their size are those of the latest. */
  readonly snapshots: number;
  /** From 0 to 1. */
  readonly share: number;
  readonly keys: number;
  /** The uncompressed size of those keys. */
  readonly recordBytes: number;
  /** The size of the new data files. */
  readonly storedBytes: number;
}

export interface CreateOptions {
  /** Whether to store every key again. */
  readonly isFull: boolean;
  /** The ID of a shrunk backup whose losses were intended. The new backup is compared with that one. */
  readonly acceptedId?: string | undefined;
  readonly mayShrink?: Exemption | undefined;
  /** Stops the backup, which then fails with the signal's reason. */
  readonly signal: AbortSignal;
  readonly limits?: FileLimits;
  warn(message: string): void;
  onProgress(progress: BackupProgress): void;
}

/** @throws TransferError */
export async function createBackup(
  store: ObjectStore,
  source: BackupSource,
  options: CreateOptions,
): Promise<Manifest> {
  const id = nextId((await listBackupIds(store))[0]);
  const lease = await Lease.take(store, id);
  const stems: string[] = [];
  const nextStem = (): string => {
    stems.push(`${id}-${stems.length}`);
    return stems.at(-1)!;
  };
  const removeFiles = (unused: readonly string[]): Promise<void> =>
    store.remove(unused.flatMap((stem) => [recordsName(stem), fingerprintsName(stem)]));
  let mayHaveManifest = false;
  try {
    const { previous, history } = await readHistory(store, source, options.warn);
    const reference = referenceOf(history, source.clusterId, options);
    const reusable = options.isFull ? [] : await presentFiles(store, previous?.files ?? [], options.warn);
    let snapshots = 0;
    let storedBytes = 0;
    /** The writer of the previous snapshot, which was lost. */
    let writer: DataWriter | undefined;
    const content = await source.withSnapshot(async (snapshot) => {
      if (writer !== undefined) {
        reusable.push(...(await writer.storeRest()));
        storedBytes += writer.storedBytes;
      }
      snapshots++;
      const reused = new ReusedFiles(store, reusable, options.warn);
      const { signal, limits = FILE_LIMITS } = options;
      writer = new DataWriter({ store, reused, limits, signal, nextStem });
      const data = await writeData(snapshot, writer, (progress) =>
        options.onProgress({ ...progress, snapshots, storedBytes: storedBytes + progress.storedBytes }),
      );
      const changes = await source.confirm?.(snapshot);
      return { ...data, ...(changes && { changes }) };
    });
    const used = new Set(content.files.map(({ stem }) => stem));
    const unused = stems.filter((stem) => !used.has(stem));
    if (unused.length > 0) await removeFiles(unused);
    const { cluster, clusterId, version, metadata, omissions } = source;
    const manifest: Manifest = {
      id,
      cluster,
      ...(clusterId && { clusterId }),
      version,
      metadata,
      omissions,
      assessment: assess(
        { keys: content.databases, bytes: content.databaseBytes },
        reference,
        options.mayShrink,
      ),
      ...content,
    };
    lease.check();
    await checkPresent(store, manifest);
    options.signal.throwIfAborted();
    mayHaveManifest = true;
    await writeManifest(store, manifest);
    await checkPresent(store, manifest);
    return manifest;
  } catch (error) {
    try {
      // A manifest whose write failed may still appear, so its files stay until a prune.
      if (mayHaveManifest) await store.remove([manifestName(id)]);
      else await removeFiles(stems);
    } catch {
      // The first error is the one to report.
    }
    throw error;
  } finally {
    await lease.release();
  }
}

async function writeData(
  snapshot: Snapshot,
  writer: DataWriter,
  onProgress: (progress: Omit<BackupProgress, 'snapshots'>) => void,
): Promise<Pick<Manifest, 'time' | 'fill' | 'files'> & Pick<DataWriter, 'databases' | 'databaseBytes'>> {
  try {
    for await (const page of snapshot.pages()) {
      await writer.add(page);
      const { keys, recordBytes, storedBytes } = writer;
      onProgress({ share: snapshot.progress, keys, recordBytes, storedBytes });
    }
    const { time, fill } = snapshot;
    const { databases, databaseBytes } = writer;
    return { time, ...(fill && { fill }), databases, databaseBytes, files: await writer.finish() };
  } finally {
    await writer.settle();
  }
}

/**
 * Returns the cluster's latest readable manifest, and the backups back to its last good one, newest first. The location may also hold
 * backups of a cluster with the same name and another id, such as the one that this cluster has replaced.
 * They share no files, so that each cluster's backups can be deleted on their own.
 *
 * @throws TransferError if the location holds backups of a cluster with another name
 */
async function readHistory(
  store: ObjectStore,
  { cluster, clusterId }: BackupSource,
  warn: (message: string) => void,
): Promise<{ previous: Manifest | undefined; history: Assessed[] }> {
  const history: Measured[] = [];
  let previous: Manifest | undefined;
  let other: string | undefined;
  for (const id of await listBackupIds(store)) {
    const manifest = await readManifest(store, id).catch((error: unknown) => {
      if (error instanceof DamagedObject) warn(`${error.message}; that backup cannot be restored`);
      else if (!(error instanceof MissingObject)) throw error;
    });
    if (manifest === undefined) continue;
    if (manifest.cluster !== cluster) {
      throw new TransferError(
        `${store.location} holds backups of cluster ${manifest.cluster}; ` +
          `give cluster ${cluster} its own directory or prefix`,
      );
    }
    history.push(measuredOf(manifest));
    if (manifest.clusterId !== clusterId) {
      other ??= describeCluster(cluster, manifest.clusterId);
      continue;
    }
    previous ??= manifest;
    if (manifest.assessment !== undefined && !isShrunk(manifest)) break;
  }
  if (previous === undefined && other !== undefined) {
    warn(
      `this is the first backup of cluster ${describeCluster(cluster, clusterId)} in ${store.location}, so it stores every key. ` +
        `The backups of cluster ${other} stay until "dure backup prune --drop-cluster" deletes them`,
    );
  }
  return { previous, history: assessAll(history) };
}

/**
 * Returns the backup with which the new one is compared. An acceptance counts only until the next good backup, so one that is left in a
 * schedule cannot hide a later loss.
 */
function referenceOf(
  history: readonly Assessed[],
  clusterId: string | undefined,
  { acceptedId, warn }: CreateOptions,
): Assessed | undefined {
  const predecessor = predecessorOf(history, clusterId);
  if (acceptedId === undefined) return predecessor;
  for (const backup of history.filter((each) => each.clusterId === predecessor?.clusterId)) {
    if (!isShrunk(backup)) break;
    if (backup.id === acceptedId) return asBaseline(backup);
  }
  warn(
    `--accept has no effect: ${JSON.stringify(acceptedId)} is not a shrunk backup since the last good one`,
  );
  return predecessor;
}

async function presentFiles(
  store: ObjectStore,
  files: readonly FileUse[],
  warn: (message: string) => void,
): Promise<FileUse[]> {
  const sizes = await listSizes(store);
  return files.filter((file) => {
    const [problem] = knownProblems(store, sizes, objectsOf(file));
    if (problem !== undefined) warn(`${problem}; the keys of that file are stored again`);
    return problem === undefined;
  });
}

async function checkPresent(store: ObjectStore, { files }: Manifest): Promise<void> {
  const [problem, ...others] = knownProblems(store, await listSizes(store), files.flatMap(objectsOf));
  if (problem === undefined) return;
  const more = others.length === 0 ? '' : ` (and ${formatCount(others.length)} more)`;
  throw new TransferError(`files changed while the backup ran: ${problem}${more}`);
}

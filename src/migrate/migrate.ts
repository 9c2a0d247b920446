/**
 * The entry point of the migrations, which bring the data of earlier releases up to date. Only `src/main` calls it. See
 * docs/internals/upgrade.md.
 *
 * - `format-1/` copies a LevelDB database into a store, before the node opens that.
 * - `old-placement.ts` derives the first table of a cluster that 0.3.0 or an earlier release created.
 * - `online/` needs all members, and so runs inside the node: the conversion of format 2, and the compaction of the ring.
 */

import { existsSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { storeDirectory } from '../adapters/storage/disk-storage.ts';
import { readLoss } from '../adapters/storage/loss-marker.ts';
import { restrictDataDirectory } from '../adapters/storage/private-files.ts';
import { CodedError } from '../base/errors.ts';
import type { Storage } from '../ports/storage.ts';
import { type ConvertOptions, convert } from './format-1/convert.ts';
import { hasLevelDb, LEVELDB_FILES, LevelDbReader, levelDbDirectory } from './format-1/database.ts';

export { oldPlacement } from './old-placement.ts';
export type { SealDirectory } from './online/format-2/upgrade.ts';
export { onlineMigration } from './online/online-migration.ts';

export interface DataDirectory {
  readonly dataDir: string;
  /** The format in `identity.json`; undefined if that file is missing or damaged. */
  readonly format: number | undefined;
}

export interface MigrateOptions extends DataDirectory, Omit<ConvertOptions, 'database'> {
  /** True if other nodes hold replicas of this node's rows. */
  readonly isReplicated: boolean;
}

/**
 * Makes a directory's rows available as a store. Does nothing if they already are.
 *
 * @returns the description of a loss that the operator must accept first; nothing is converted then
 * @throws CodedError `corrupt` if the database is unusable and other replicas hold its rows; `storage-full`
 */
export async function migrateDirectory(options: MigrateOptions): Promise<string | undefined> {
  const { dataDir, isReplicated, acceptLoss } = options;
  if (!isUnconverted(options)) return undefined;
  const store = storeDirectory(dataDir);
  // A store is stale here: the earlier release has run since, or the last conversion stopped before the format was written.
  if (existsSync(store))
    renameSync(store, `${store}-before-${new Date().toISOString().replace(/[:.]/g, '-')}`);
  const database = await LevelDbReader.open(dataDir);
  try {
    const recorded = readLoss(dataDir);
    const loss = database.loss ?? (recorded?.isCertain === true ? recorded.description : undefined);
    if (loss !== undefined && !isReplicated && !acceptLoss) return loss;
    await convert({ ...options, database });
    return undefined;
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt' && !isReplicated) return error.message;
    throw error;
  } finally {
    await database.close();
    // LevelDB creates files with its own permissions when it opens a database.
    restrictDataDirectory(dataDir);
  }
}

/** Returns the path of the database that holds a directory's current rows. */
export function databasePathOf(directory: DataDirectory): string {
  return (isUnconverted(directory) ? levelDbDirectory : storeDirectory)(directory.dataDir);
}

/** Returns true if a directory has a database of any release. */
export function hasDatabase(dataDir: string): boolean {
  return existsSync(storeDirectory(dataDir)) || hasLevelDb(dataDir);
}

/** Returns the paths at which any release keeps its database. */
export function databasePathsOf(dataDir: string): string[] {
  return [
    storeDirectory(dataDir),
    levelDbDirectory(dataDir),
    ...LEVELDB_FILES.map((name) => join(dataDir, name)),
  ];
}

/** Opens a database that has yet to be converted, for reading. Returns undefined if the directory has none. */
export async function openUnconverted(
  directory: DataDirectory,
): Promise<(Pick<Storage, 'get'> & { close(): Promise<void> }) | undefined> {
  return isUnconverted(directory) ? LevelDbReader.open(directory.dataDir) : undefined;
}

function isUnconverted({ dataDir, format }: DataDirectory): boolean {
  const isConverted = format === undefined && existsSync(storeDirectory(dataDir));
  return !isConverted && (format ?? 1) === 1 && hasLevelDb(dataDir);
}

/**
 * Opens a node's storage and handles data loss.
 *
 * If other replicas hold its rows, the node starts and rebuilds from them; an unusable database is
 * quarantined and replaced by an empty one. A node without replicas refuses to start after losing
 * acknowledged writes, until the operator accepts the loss.
 */

import { existsSync, renameSync } from 'node:fs';
import { basename, join } from 'node:path';
import { isKey } from '../../adapters/storage/counted-rows.ts';
import { DiskStorage, storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { syncPath } from '../../adapters/storage/durable-file.ts';
import { readLoss, writeLoss } from '../../adapters/storage/loss-marker.ts';
import { MemoryStorage } from '../../adapters/storage/memory-storage.ts';
import { makePrivateDirectory } from '../../adapters/storage/private-files.ts';
import { SPACE_POLICY_DEFAULT } from '../../engine/compaction-policy.ts';
import { databasePathsOf, migrateDirectory } from '../../migrate/migrate.ts';
import type { Log } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { readIdentity, SLOT_RECORDS_FORMAT, writeIdentity } from './identity-file.ts';
import { StartError } from './start-error.ts';

export interface OpenStorageOptions {
  readonly config: NodeConfig;
  readonly random: Random;
  readonly log: Log;
  /** True if other nodes hold replicas of this node's rows. */
  readonly isReplicated: boolean;
  /** Continue despite data loss. */
  readonly acceptLoss: boolean;
  readonly onFail: (failure: string) => void;
}

/** @throws StartError; CodedError `corrupt` if the database is unusable and other replicas hold its rows */
export async function openStorage(options: OpenStorageOptions): Promise<Storage> {
  const { config, random, log, isReplicated, acceptLoss, onFail } = options;
  if (config.storage.engine === 'memory')
    return new MemoryStorage({ random, snapshotBytesMax: config.memoryBudgetBytes / 4 });
  await migrate(options);
  recordLossIfMissing(config);
  const { durability, syncIntervalMs, cacheBytes, writeBufferBytes, hotBytesMax } = config.storage;
  const storage: DiskStorage = new DiskStorage(config.dataDir, {
    random,
    log,
    durability,
    syncIntervalMs,
    blockCacheBytes: cacheBytes,
    logBytes: writeBufferBytes,
    space: { ...SPACE_POLICY_DEFAULT, amplification: config.storage.spaceAmplification },
    rowCacheBytes: hotBytesMax,
    onFail,
  });
  const { loss } = storage;
  if (loss === undefined || isReplicated) return storage;
  if (!storage.isLossCertain) {
    log.write('warn', 'storage-loss-possible', { loss });
    storage.lossRecorded();
  } else if (acceptLoss) log.write('alarm', 'storage-loss-accepted', { loss });
  else {
    await new Promise((resolve) => storage.close(resolve));
    throw lossError(config, loss);
  }
  return storage;
}

async function migrate({ config, ...options }: OpenStorageOptions): Promise<void> {
  const identity = readIdentity(config);
  const { dataDir } = config;
  const loss = await migrateDirectory({ ...options, dataDir, format: identity?.format, isCounted: isKey });
  if (loss !== undefined) throw lossError(config, loss);
  if (identity?.format === 1) writeIdentity(config, { ...identity, format: SLOT_RECORDS_FORMAT });
}

/** Records a loss if a directory that was in use has no store, which means that it was deleted. */
function recordLossIfMissing({ dataDir }: NodeConfig): void {
  if (readIdentity({ dataDir }) === undefined || existsSync(storeDirectory(dataDir))) return;
  if (readLoss(dataDir) === undefined)
    writeLoss(dataDir, { isCertain: true, description: 'the store directory was missing' });
}

/** Moves an unusable database aside, so that an empty one can take its place. */
export function quarantine({ dataDir }: NodeConfig, log: Log, damage: string): void {
  const quarantineDir = join(dataDir, `damaged-${new Date().toISOString().replace(/[:.]/g, '-')}`);
  makePrivateDirectory(quarantineDir);
  // Record the loss first: a crash halfway must not leave a directory that looks new.
  writeLoss(dataDir, { isCertain: true, description: damage });
  for (const path of databasePathsOf(dataDir))
    if (existsSync(path)) renameSync(path, join(quarantineDir, basename(path)));
  syncPath(quarantineDir);
  log.write('alarm', 'storage-quarantined', {
    damage,
    keptIn: quarantineDir,
    meaning:
      'the database was unusable and has been moved aside; this node starts empty and rebuilds from the ' +
      'other replicas; delete the old database after inspecting it',
  });
}

/** Returns the error for an unusable database that has no other replica. */
export function damageError({ dataDir }: NodeConfig, damage: string): StartError {
  const lines = [
    `${damage}.`,
    'No other replica holds these rows, so the node does not start with an empty database automatically. You can',
    `  - restore a backup of ${dataDir}, if there is one;`,
    `  - move ${dataDir} away and start empty.`,
  ];
  return new StartError(EXIT.storageLost, lines.join('\n'));
}

export function lossError({ dataDir }: NodeConfig, loss: string): StartError {
  const lines = [
    `The storage in ${dataDir} has lost data that it had acknowledged as durable: ${loss}.`,
    'The cause is a disk, file system or power failure, or files that were changed by hand.',
    'No other replica holds these rows, so the node does not continue without them automatically. You can',
    `  - restore a backup of ${dataDir}, if there is one;`,
    '  - start once with --accept-storage-loss to continue with the remaining data.',
  ];
  return new StartError(EXIT.storageLost, lines.join('\n'));
}

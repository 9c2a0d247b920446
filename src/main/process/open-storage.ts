/**
 * Opens the storage of a node, and decides what to do if something is missing in it.
 *
 * Where other replicas hold the rows the node goes on, and is made whole from them; a database that cannot be used at all is
 * set aside for an empty one. A lone node does not start without rows it had promised to keep, until that is accepted.
 */

import { existsSync, readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { isKey } from '../../adapters/storage/counted-rows.ts';
import { DiskStorage, storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { syncPath } from '../../adapters/storage/durable-file.ts';
import { convert } from '../../adapters/storage/leveldb/convert.ts';
import {
  hasLevelDb,
  LEVELDB_FILES,
  LevelDbReader,
  levelDbDirectory,
} from '../../adapters/storage/leveldb/database.ts';
import { readLoss, writeLoss } from '../../adapters/storage/loss-marker.ts';
import { MemoryStorage } from '../../adapters/storage/memory-storage.ts';
import { makePrivateDirectory, restrictDataDirectory } from '../../adapters/storage/private-files.ts';
import { CodedError } from '../../base/errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Log } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import type { Storage } from '../../ports/storage.ts';
import { EXIT } from '../common/exit-codes.ts';
import { StartError } from '../common/start-error.ts';
import type { NodeConfig } from '../config/config.ts';
import { DATA_FORMAT, readIdentity, writeIdentity } from './identity-file.ts';

export interface StorageParts {
  readonly config: NodeConfig;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Other nodes hold the rows of this one too. */
  readonly isReplaceable: boolean;
  /** Go on without what was lost. */
  readonly acceptLoss: boolean;
  readonly onFail: (failure: string) => void;
}

/** @throws StartError; CodedError `corrupt` if the database cannot be used and others hold its rows */
export async function openStorage(parts: StorageParts): Promise<Storage> {
  const { config, clock, random, log, isReplaceable, acceptLoss, onFail } = parts;
  const { engine, memoryBytesMax, evictionPolicy } = config.storage;
  if (engine === 'memory') return new MemoryStorage({ clock, random, memoryBytesMax, evictionPolicy });
  await convertIfEarlier(parts);
  noteIfGone(config);
  const { durability, syncIntervalMs, cacheBytes, writeBufferBytes, hotBytesMax } = config.storage;
  const storage = new DiskStorage(config.dataDir, {
    random,
    log,
    durability,
    syncIntervalMs,
    blockCacheBytes: cacheBytes,
    logBytes: writeBufferBytes,
    rowCacheBytes: hotBytesMax,
    onFail,
  });
  const { loss } = storage;
  if (loss === undefined || isReplaceable) return storage;
  if (!storage.isLossCertain) {
    log.write('warn', 'storage-loss-possible', { loss });
    storage.lossNoted();
  } else if (acceptLoss) log.write('alarm', 'storage-loss-accepted', { loss });
  else {
    await new Promise((resolve) => storage.close(resolve));
    throw lossError(config, loss);
  }
  return storage;
}

/** Whether the rows of a directory are those in its LevelDB database. */
export function isOfEarlierRelease(config: Pick<NodeConfig, 'dataDir'>): boolean {
  const format = readIdentity(config)?.format;
  const isConverted = format === undefined && existsSync(storeDirectory(config.dataDir));
  return !isConverted && (format ?? 1) === 1 && hasLevelDb(config.dataDir);
}

async function convertIfEarlier(parts: StorageParts): Promise<void> {
  const { config, random, log, isReplaceable, acceptLoss } = parts;
  const { dataDir } = config;
  if (isOfEarlierRelease(config)) {
    const store = storeDirectory(dataDir);
    // The earlier release has been back since, or the last start ended right before it wrote the format.
    if (existsSync(store)) renameSync(store, `${store}-before-${stamp()}`);
    const database = await LevelDbReader.open(dataDir);
    try {
      const noted = readLoss(dataDir);
      const loss = database.loss ?? (noted?.isCertain === true ? noted.words : undefined);
      if (loss !== undefined && !isReplaceable && !acceptLoss) throw lossError(config, loss);
      await convert({ dataDir, database, random, log, isCounted: isKey, mayLack: acceptLoss });
    } catch (error) {
      const isDamaged = error instanceof CodedError && error.code === 'corrupt';
      throw isDamaged && !isReplaceable ? lossError(config, error.message) : error;
    } finally {
      await database.close();
      // LevelDB creates files when it opens a database, with a mode of its own.
      restrictDataDirectory(dataDir);
    }
  }
  const identity = readIdentity(config);
  if (identity !== undefined && identity.format < DATA_FORMAT) writeIdentity(config, identity);
}

/** A directory that was in use has a store: one without was emptied by somebody. */
function noteIfGone({ dataDir }: NodeConfig): void {
  if (readIdentity({ dataDir }) === undefined || existsSync(storeDirectory(dataDir))) return;
  if (readLoss(dataDir) === undefined)
    writeLoss(dataDir, { isCertain: true, words: 'the folder store was gone' });
}

function stamp(): string {
  return new Date().toISOString().replace(/[:.]/g, '-');
}

/** A database that cannot be used: it is kept, and an empty one takes its place. */
export function setAside({ dataDir }: NodeConfig, log: Log, damage: string): void {
  const keptIn = join(dataDir, `damaged-${stamp()}`);
  makePrivateDirectory(keptIn);
  // First of all: a crash half way must not leave a directory that looks new.
  writeLoss(dataDir, { isCertain: true, words: damage });
  const names = readdirSync(dataDir);
  for (const path of [storeDirectory(dataDir), levelDbDirectory(dataDir)]) {
    if (existsSync(path)) renameSync(path, join(keptIn, path.slice(dataDir.length + 1)));
  }
  for (const name of LEVELDB_FILES)
    if (names.includes(name)) renameSync(join(dataDir, name), join(keptIn, name));
  syncPath(keptIn);
  log.write('alarm', 'storage-quarantined', {
    damage,
    keptIn,
    meaning:
      'the database was unusable and has been moved aside; this node starts empty and rebuilds from the ' +
      'other replicas; delete the old database after inspecting it',
  });
}

/** Nobody else holds the rows of a database that cannot be used. */
export function damageError({ dataDir }: NodeConfig, damage: string): StartError {
  const lines = [
    `${damage}.`,
    'No other replica holds these rows, so the node does not start with an empty database automatically. You can',
    `  - restore a backup of ${dataDir}, if there is one;`,
    `  - move ${dataDir} away and start empty.`,
  ];
  return new StartError(EXIT.storageLost, lines.join('\n'));
}

function lossError({ dataDir }: NodeConfig, loss: string): StartError {
  const lines = [
    `The storage in ${dataDir} has lost data that it had acknowledged as durable: ${loss}.`,
    'The cause is a disk, file system or power failure, or files that were changed by hand.',
    'No other replica holds these rows, so the node does not continue without them automatically. You can',
    `  - restore a backup of ${dataDir}, if there is one;`,
    '  - start once with --accept-storage-loss to continue with the remaining data.',
  ];
  return new StartError(EXIT.storageLost, lines.join('\n'));
}

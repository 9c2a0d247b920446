/**
 * The disk engine of a node: the storage engine (`src/engine/`) in the folder `store` of a data directory.
 *
 * It adds what only the machine knows: the time between syncs, and that a power loss may have taken the last commits
 * of durability `interval`, of which the files tell nothing (`boot-marker.ts`).
 */

import { join } from 'node:path';
import type { CodedError } from '../../base/errors.ts';
import { EngineStorage } from '../../engine/storage.ts';
import type { Log } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import type { Durability } from '../../ports/storage.ts';
import { MachineMark } from './boot-marker.ts';
import { syncPath } from './durable-file.ts';
import { engineParts } from './engine-dependencies.ts';
import { clearLoss, type Loss, readLoss, writeLoss } from './loss-marker.ts';
import { makePrivateDirectory } from './private-files.ts';
import { ThreadWorker } from './thread-worker.ts';

export interface DiskStorageOptions {
  readonly random: Random;
  readonly log: Log;
  /** Of most of what will be written. */
  readonly durability: Durability;
  /** Commits that were not synced at once are durable within this time, milliseconds (default 1000). */
  readonly syncIntervalMs?: number;
  /** Length of a commit log, of which there may be five in memory (default 32 MiB). */
  readonly logBytes?: number;
  /** Memory for blocks that were read lately, and for rows (default 64 MiB each). */
  readonly blockCacheBytes?: number;
  readonly rowCacheBytes?: number;
  /** The engine failed for good, and says why. */
  readonly onFail?: (failure: string) => void;
}

/** Where the engine has its files. */
export function storeDirectory(dataDir: string): string {
  return join(dataDir, 'store');
}

export class DiskStorage extends EngineStorage {
  readonly #dataDir: string;
  readonly #mark: MachineMark;
  readonly #ticks: NodeJS.Timeout;
  /** What is missing and the engine does not know of. */
  #noted: Loss | undefined;

  /**
   * Opens the storage of a data directory, or makes it.
   * @throws CodedError `corrupt` (it cannot be used), `storage-failed`, `storage-full`, `unsupported`
   */
  constructor(dataDir: string, options: DiskStorageOptions) {
    const directory = storeDirectory(dataDir);
    makePrivateDirectory(directory);
    syncPath(directory);
    super({
      ...options,
      ...engineParts(directory),
      worker: new ThreadWorker({ directory, log: options.log }),
      soon: (run) => void setTimeout(run, 1),
    });
    this.#dataDir = dataDir;
    this.#mark = new MachineMark(dataDir);
    const { loss } = this.#mark;
    // The mark is written over next.
    if (loss !== undefined && readLoss(dataDir) === undefined)
      writeLoss(dataDir, { isCertain: false, words: loss });
    this.#noted = readLoss(dataDir);
    this.#mark.set(options.durability === 'interval');
    this.#ticks = setInterval(() => this.tick(), options.syncIntervalMs ?? 1000);
    this.#ticks.unref();
  }

  override get loss(): string | undefined {
    return super.loss ?? this.#noted?.words;
  }

  /** Something is gone that had been promised to stay. */
  get isLossCertain(): boolean {
    return super.loss !== undefined || this.#noted?.isCertain === true;
  }

  override lossNoted(): void {
    super.lossNoted();
    this.#noted = undefined;
    clearLoss(this.#dataDir);
  }

  override close(done: (error?: CodedError) => void): void {
    clearInterval(this.#ticks);
    super.close((error) => {
      try {
        if (error === undefined) this.#mark.set(false);
      } catch {
        // Then the next start may compare rows with the other replicas in vain.
      }
      done(error);
    });
  }
}

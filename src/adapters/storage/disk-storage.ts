/**
 * A node's disk engine: the LSM tree (`src/engine/`) in the `store` subdirectory of the data directory.
 *
 * It adds the machine-dependent parts: the fsync timer, and detecting that a power loss may have dropped
 * commits of durability `interval`, which the engine's files cannot show (`boot-marker.ts`).
 */

import { join } from 'node:path';
import type { CodedError } from '../../base/errors.ts';
import { type EngineOptions, EngineStorage } from '../../engine/storage.ts';
import type { Durability } from '../../ports/storage.ts';
import { BootMarker } from './boot-marker.ts';
import { syncPath } from './durable-file.ts';
import { engineDependencies } from './engine-dependencies.ts';
import { clearLoss, type Loss, readLoss, writeLoss } from './loss-marker.ts';
import { makePrivateDirectory } from './private-files.ts';
import { ThreadWorker } from './thread-worker.ts';

type Tuning = 'logBytes' | 'space' | 'blockCacheBytes' | 'rowCacheBytes';

export interface DiskStorageOptions extends Pick<EngineOptions, 'random' | 'log' | 'onFail' | Tuning> {
  /** The durability of most writes. */
  readonly durability: Durability;
  /** Unsynced commits are fsynced within this many milliseconds (default 1000). */
  readonly syncIntervalMs?: number;
}

/** Returns the directory of the engine's files. */
export function storeDirectory(dataDir: string): string {
  return join(dataDir, 'store');
}

export class DiskStorage extends EngineStorage {
  readonly #dataDir: string;
  readonly #bootMarker: BootMarker;
  readonly #ticks: NodeJS.Timeout;
  /** A loss recorded in the loss marker, which the engine itself cannot detect. */
  #markedLoss: Loss | undefined;

  /**
   * Opens or creates the storage of a data directory.
   * @throws CodedError `corrupt` (unusable), `storage-failed`, `storage-full`, `unsupported`
   */
  constructor(dataDir: string, options: DiskStorageOptions) {
    const directory = storeDirectory(dataDir);
    makePrivateDirectory(directory);
    syncPath(directory);
    const bootMarker = new BootMarker(dataDir);
    super({
      ...options,
      hasLostPower: bootMarker.loss !== undefined || readLoss(dataDir)?.isCertain === false,
      ...engineDependencies(directory),
      worker: new ThreadWorker({ directory, log: options.log }),
      soon: (run) => void setTimeout(run, 1),
      now: () => performance.now(),
    });
    this.#dataDir = dataDir;
    this.#bootMarker = bootMarker;
    const { loss } = this.#bootMarker;
    // Persist the loss first, because the boot marker is about to be overwritten.
    if (loss !== undefined && readLoss(dataDir) === undefined)
      writeLoss(dataDir, { isCertain: false, description: loss });
    this.#markedLoss = readLoss(dataDir);
    this.#bootMarker.set(options.durability === 'interval');
    this.#ticks = setInterval(() => this.tick(), options.syncIntervalMs ?? 1000);
    this.#ticks.unref();
  }

  override get loss(): string | undefined {
    return super.loss ?? this.#markedLoss?.description;
  }

  /** True if data that was acknowledged as durable is definitely lost. */
  get isLossCertain(): boolean {
    return super.loss !== undefined || this.#markedLoss?.isCertain === true;
  }

  override lossRecorded(): void {
    super.lossRecorded();
    this.#markedLoss = undefined;
    clearLoss(this.#dataDir);
  }

  override close(done: (error?: CodedError) => void): void {
    clearInterval(this.#ticks);
    super.close((error) => {
      try {
        if (error === undefined) this.#bootMarker.set(false);
      } catch {
        // At worst, the next start compares its rows with the other replicas unnecessarily.
      }
      done(error);
    });
  }
}

/** A storage engine on a simulated volume, under virtual time. */

import { SimVolume, VOLUME_PROFILE_IDLE, type VolumeProfile } from '../../../sim/world/disk-volume.ts';
import { Schedule } from '../../../sim/world/schedule.ts';
import { blockCompression } from '../../../src/adapters/storage/block-compression.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import { type EngineOptions, EngineStorage } from '../../../src/engine/storage.ts';
import type { LocalWorkerOptions } from '../../../src/engine/worker.ts';
import type { TaskWorker } from '../../../src/engine/worker-port.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { Durability, StorageWrite } from '../../../src/ports/storage.ts';

const tickUs = 200_000;

export class EngineWorld {
  readonly schedule: Schedule = new Schedule();
  readonly prng: Prng;
  readonly volume: SimVolume;
  /** Creates the worker of each process. By default the engine uses its own. */
  workerOf: ((options: LocalWorkerOptions) => TaskWorker) | undefined;
  readonly #options: Partial<EngineOptions>;
  #engine: EngineStorage | undefined;
  #incarnation = 0;

  /** @param options the defaults give small files, so that flushes, compactions and garbage collection occur */
  constructor(seed: number, options: Partial<EngineOptions> = {}, profile: Partial<VolumeProfile> = {}) {
    this.prng = new Prng(seed);
    this.volume = new SimVolume(this.schedule, this.prng.fork(), { ...VOLUME_PROFILE_IDLE, ...profile });
    this.#options = {
      logBytes: 16 * 1024,
      blockCacheBytes: 256 * 1024,
      rowCacheBytes: 64 * 1024,
      ...options,
    };
  }

  get engine(): EngineStorage {
    return this.#engine!;
  }

  /** Opens the store in a new process, and kills the previous one. */
  open(): EngineStorage {
    const incarnation = ++this.#incarnation;
    const disk = this.volume.open();
    const alive = (run: () => void) => (): void => {
      if (incarnation === this.#incarnation) run();
    };
    const parts: LocalWorkerOptions = {
      disk,
      compression: blockCompression,
      isCounted: () => true,
      later: (run) => this.schedule.after(20, alive(run)),
    };
    this.#engine = new EngineStorage({
      ...parts,
      ...(this.workerOf && { worker: this.workerOf(parts) }),
      random: this.prng,
      log: LOG_SILENT,
      soon: (run) => this.schedule.after(1000, alive(run)),
      now: () => this.schedule.now / 1000,
      ...this.#options,
    });
    const tick = alive(() => {
      this.#engine!.tick();
      this.schedule.after(tickUs, tick);
    });
    this.schedule.after(tickUs, tick);
    return this.#engine;
  }

  /** Ends the process. None of its callbacks run afterwards. */
  end(): void {
    this.#incarnation++;
  }

  advance(milliseconds: number): void {
    this.schedule.runUntil(this.schedule.now + milliseconds * 1000);
  }

  /** Writes a batch, and waits for its completion. */
  write(batch: readonly StorageWrite[], durability: Durability = 'interval'): CodedError | undefined {
    return this.wait<CodedError | undefined>((done) => this.engine.write(batch, durability, done));
  }

  wait<T>(start: (done: (value: T) => void) => void): T {
    let result: { value: T } | undefined;
    start((value) => {
      result = { value };
    });
    for (let i = 0; result === undefined; i++) {
      if (i > 1_000_000 || !this.schedule.step(Number.POSITIVE_INFINITY))
        throw new Error('the operation never completes');
    }
    return result.value;
  }
}

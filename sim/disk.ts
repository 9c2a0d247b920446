/**
 * The disk of a simulated machine: a volume (`disk-volume.ts`) on which processes open the real storage engine.
 *
 * `SimDisk` outlives processes, and is where a plan's faults strike; `SimStorage` is the engine of one process. Oracles look at what
 * is stored through `entries`: what a process would find that opened the store now.
 */

import { type ByteString, equalBytes } from '../src/base/bytes.ts';
import { CodedError } from '../src/base/errors.ts';
import type { Prng } from '../src/base/prng.ts';
import { type EngineOptions, EngineStorage } from '../src/engine/storage.ts';
import type { Compression } from '../src/engine/value-file.ts';
import { LOG_SILENT, type Log } from '../src/ports/log.ts';
import type { Durability, StorageWrite } from '../src/ports/storage.ts';
import { type Complete, SimVolume, VOLUME_PROFILE_CALM, type VolumeProfile } from './disk-volume.ts';
import type { Micros, Schedule } from './schedule.ts';

/** How a disk behaves when nothing is wrong with it, and what the engine on it is told. */
export interface DiskProfile extends VolumeProfile {
  /** Length of a log of the engine: with short ones, a run sees files come and go. */
  readonly logBytes: number;
  /** Between two ticks of the engine: what is not durable yet is synced then. */
  readonly tickUs: Micros;
  /** Whether the machine tells one boot from another: then it is known after a power loss that writes may be missing. Real ones do. */
  readonly tellsBoots: boolean;
}

/** An idle machine; scenarios use it. */
export const DISK_PROFILE_CALM: DiskProfile = {
  ...VOLUME_PROFILE_CALM,
  writeLaterShare: 0,
  logBytes: 16 * 1024,
  tickUs: 200_000,
  tellsBoots: false,
};

/** What a disk held at a moment: its files. */
export type DiskSnapshot = ReadonlyMap<string, Uint8Array>;

/** What a process gives the engine it opens. */
export interface StorageProcess {
  /** Runs completions of the process (a frozen one keeps them). */
  readonly complete: Complete;
  readonly log: Log;
}

/** Work of the engine goes on after so long. */
const laterUs = 100;
const cacheBytes = 64 * 1024;
const lossOfPower = 'the machine went down before the last writes were synced';

export class SimDisk {
  readonly volume: SimVolume;
  /** Called with every entry that is stored for good (unless the power goes before it is synced). */
  onEntry: ((key: ByteString, value: Uint8Array | undefined) => void) | undefined;
  /** What the machine knows to be lost, until the node has taken note of it. */
  loss: string | undefined = undefined;
  /** Something was damaged: what a process has in memory may be gone on the disk. */
  isDamaged = false;
  /** Writes were acknowledged that no sync may have covered. */
  isAtWork = false;
  readonly #prng: Prng;
  readonly #profile: DiskProfile;
  #storage: SimStorage | undefined;
  #entries: ReadonlyMap<ByteString, Uint8Array> = new Map();
  /** What the volume was when `#entries` was read. */
  #entriesAt = -1;

  constructor(schedule: Schedule, prng: Prng, profile: DiskProfile) {
    this.#prng = prng;
    this.#profile = profile;
    this.volume = new SimVolume(schedule, prng.fork(), profile);
  }

  /** Opens the store for a process; the one before it is killed. One that is too damaged is replaced by an empty one. @throws CodedError */
  open(process: StorageProcess): SimStorage {
    try {
      return this.#open(process);
    } catch (error) {
      if (!this.isDamaged || !(error instanceof CodedError) || error.code !== 'corrupt') throw error;
      this.wipe();
      return this.#open(process);
    }
  }

  #open({ complete, log }: StorageProcess): SimStorage {
    this.crash();
    const { schedule } = this.volume;
    const disk = this.volume.open(complete);
    const later = (run: () => void): void => schedule.after(laterUs, () => complete(run));
    this.#storage = new SimStorage(this, { ...this.#options, disk, log, later });
    return this.#storage;
  }

  get #options(): Pick<
    EngineOptions,
    'random' | 'compression' | 'logBytes' | 'largeBytes' | 'blockCacheBytes' | 'rowCacheBytes'
  > {
    return {
      random: this.#prng,
      compression: RUN_LENGTHS,
      logBytes: this.#profile.logBytes,
      // The nodes hold some thousand bytes: some become large stores.
      largeBytes: this.#profile.logBytes / 2,
      blockCacheBytes: cacheBytes,
      rowCacheBytes: cacheBytes,
    };
  }

  /** The process is gone; of what it was writing, any first part may be there. */
  crash(): void {
    this.volume.crash();
    this.#ended();
  }

  /** The power is gone: what is not synced may be lost too, in any order. @param torn some of it surely is */
  losePower(torn = false): void {
    this.volume.losePower(torn ? 0.5 : undefined);
    if (this.isAtWork && this.#profile.tellsBoots) this.loss = lossOfPower;
    this.isAtWork = false;
    this.#ended();
  }

  /** The disk is replaced by an empty one. */
  wipe(): void {
    this.restore(new Map());
    this.isDamaged = false;
  }

  /** A copy of what is stored, as a backup makes it. */
  snapshot(): DiskSnapshot {
    return this.volume.files();
  }

  /** The disk is put back to an older state. */
  restore(snapshot: DiskSnapshot): void {
    this.volume.restore(snapshot);
    this.loss = undefined;
    this.isAtWork = false;
    this.#storage = undefined;
  }

  /** Whether nothing more can be written. */
  set full(isFull: boolean) {
    this.volume.bytesMax = isFull ? 0 : Number.POSITIVE_INFINITY;
  }

  /**
   * A row is stored with a flipped bit, as memory that is damaged does it. Nobody is told: a reader must notice.
   * @returns false if nothing is stored there, it is just being written, or no process is there that still writes
   */
  rot(key: ByteString, bit: number): boolean {
    const value = this.peek(key);
    const storage = this.#storage;
    if (value === undefined || value.length === 0) return false;
    if (storage === undefined || storage.isClosing || storage.isWriting(key)) return false;
    const rotten = value.slice();
    rotten[(bit >>> 3) % rotten.length]! ^= 1 << (bit & 7);
    storage.store([{ key, value: rotten }]);
    return true;
  }

  /** A bit flips, or a sector cannot be read any more, anywhere on the disk. */
  decay(random: Prng): void {
    const files = [...this.volume.files()].filter(([, { length }]) => length > 0);
    if (files.length === 0) return;
    const [name, { length }] = random.pick(files);
    this.isDamaged = true;
    if (random.chance(0.7)) this.volume.flip(name, random.below(8 * length));
    else this.volume.break(name, random.below(length));
  }

  /** What is stored, for oracles: not a way for a node to read. */
  peek(key: ByteString): Uint8Array | undefined {
    return this.#read().get(key);
  }

  /** All that is stored, for oracles. */
  entries(): IterableIterator<[ByteString, Uint8Array]> {
    return this.#read().entries();
  }

  #read(): ReadonlyMap<ByteString, Uint8Array> {
    const { changes } = this.volume;
    if (changes !== this.#entriesAt) {
      this.#entries = this.isDamaged ? this.look() : (this.#storage?.all() ?? this.look());
      this.#entriesAt = changes;
    }
    return this.#entries;
  }

  /** What a new process would find. */
  look(): ReadonlyMap<ByteString, Uint8Array> {
    if (this.volume.isEmpty) return new Map();
    const turns: (() => void)[] = [];
    const later = (run: () => void): void => void turns.push(run);
    const options = { ...this.#options, disk: this.volume.copy().open(), log: LOG_SILENT, later };
    try {
      const storage = new SimStorage(undefined, options);
      // Damage is told once, on the next turn; then there is what is left.
      for (;;) {
        const found = storage.all();
        if (found !== undefined) return found;
        turns.shift()!();
      }
    } catch (error) {
      // A store that does not open.
      if (error instanceof CodedError) return new Map();
      throw error;
    }
  }

  /** A process ended: what it had not heard of may be stored or not. */
  #ended(): void {
    const batches = this.#storage?.batches;
    this.#storage = undefined;
    for (const batch of batches ?? []) {
      for (const { key, value } of batch) {
        const stored = this.peek(key);
        if (value !== undefined && stored !== undefined && equalBytes(stored, value))
          this.onEntry?.(key, value);
      }
    }
  }
}

export class SimStorage extends EngineStorage {
  /** Called when a batch is handed in. */
  onWrite: (() => void) | undefined;
  /** Called at each completion, for the trace. */
  onDone: ((entries: number, failed: boolean) => void) | undefined;
  /** Batches that were handed in and are not done, in order; those that failed stay: a part of one may be stored all the same. */
  readonly batches: Set<readonly StorageWrite[]> = new Set();
  /** It takes no writes any more. */
  isClosing = false;
  readonly #disk: SimDisk | undefined;

  constructor(disk: SimDisk | undefined, options: EngineOptions) {
    super(options);
    this.#disk = disk;
  }

  override get loss(): string | undefined {
    return super.loss ?? this.#disk?.loss;
  }

  override lossNoted(): void {
    if (this.#disk !== undefined) this.#disk.loss = undefined;
    super.lossNoted();
  }

  override write(
    batch: readonly StorageWrite[],
    durability: Durability,
    done: (error?: CodedError) => void,
  ): void {
    this.onWrite?.();
    this.batches.add(batch);
    if (durability === 'interval' && this.#disk !== undefined) this.#disk.isAtWork = true;
    super.write(batch, durability, (error) => {
      if (error === undefined) {
        this.batches.delete(batch);
        for (const { key, value } of batch) this.#disk?.onEntry?.(key, value);
      }
      this.onDone?.(batch.length, error !== undefined);
      done(error);
    });
  }

  override close(done: (error?: CodedError) => void): void {
    this.isClosing = true;
    super.close((error) => {
      if (error === undefined && this.#disk !== undefined) this.#disk.isAtWork = false;
      done(error);
    });
  }

  /** Stores something that the process knows nothing of. */
  store(batch: readonly StorageWrite[]): void {
    super.write(batch, 'interval', () => {});
  }

  isWriting(key: ByteString): boolean {
    for (const batch of this.batches) if (batch.some((row) => row.key === key)) return true;
    return false;
  }

  /** All that is stored; undefined if the engine cannot say now. */
  all(): ReadonlyMap<ByteString, Uint8Array> | undefined {
    try {
      const entries = this.readRange({ from: '', to: '\xff\xff\xff', limit: 10_000 });
      return new Map(entries.map(({ key, value }) => [key, value]));
    } catch (error) {
      if (error instanceof CodedError) return undefined;
      throw error;
    }
  }
}

/** Packs runs of equal bytes, as values of simulated clients are padded: fast, and the same everywhere. */
const RUN_LENGTHS: Compression = {
  pack(bytes) {
    const packed: number[] = [];
    for (let at = 0; at < bytes.length; ) {
      const byte = bytes[at]!;
      let end = at + 1;
      while (end < bytes.length && end - at < 255 && bytes[end] === byte) end++;
      packed.push(end - at, byte);
      at = end;
    }
    return Uint8Array.from(packed);
  },
  unpack(packed, length, into) {
    const bytes = into.subarray(0, length);
    let at = 0;
    for (let i = 0; i < packed.length; i += 2) {
      bytes.fill(packed[i + 1]!, at, at + packed[i]!);
      at += packed[i]!;
    }
    if (at !== length) throw new RangeError('not what was packed');
    return bytes;
  },
};

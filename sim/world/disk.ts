/**
 * The disk of a simulated machine: a volume (`disk-volume.ts`) on which processes open the real storage
 * engine.
 *
 * `SimDisk` outlives processes and receives the plan's disk faults. `SimStorage` is the engine of one
 * process. Oracles read the stored data through `entries`, which returns what a process would find if it
 * opened the store now.
 */

import { isKey } from '../../src/adapters/storage/counted-rows.ts';
import { type ByteString, equalBytes } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import type { Prng } from '../../src/base/prng.ts';
import { SPACE_POLICY_DEFAULT } from '../../src/engine/compaction-policy.ts';
import { type EngineOptions, EngineStorage } from '../../src/engine/storage.ts';
import type { Compression } from '../../src/engine/value-log-file.ts';
import { LOG_SILENT, type Log } from '../../src/ports/log.ts';
import type { Durability, StorageSnapshot, StorageWrite } from '../../src/ports/storage.ts';
import { type Complete, SimVolume, VOLUME_PROFILE_IDLE, type VolumeProfile } from './disk-volume.ts';
import type { Micros, Schedule } from './schedule.ts';

/** The fault-free behaviour of a disk, and the settings of its engine. */
export interface DiskProfile extends VolumeProfile {
  /** Size of a WAL file. Small files make a short run create and delete many. */
  readonly logBytes: number;
  /** Interval between the engine's ticks, each of which syncs pending writes. */
  readonly tickUs: Micros;
  /**
   * Whether the machine has a boot id, as real ones do. With one, a node detects that a power loss may have
   * lost writes.
   */
  readonly hasBootId: boolean;
}

/** The profile of an idle machine, used by scenarios. */
export const DISK_PROFILE_IDLE: DiskProfile = {
  ...VOLUME_PROFILE_IDLE,
  writeLaterShare: 0,
  // A full disk then refuses the very next commit, even if the WAL file has preallocated space.
  hasHoles: true,
  logBytes: 16 * 1024,
  tickUs: 200_000,
  hasBootId: false,
};

/** A disk's files at one point in time. */
export type DiskSnapshot = ReadonlyMap<string, Uint8Array>;

/** The process's services that the engine needs. */
export interface StorageProcess {
  /** Runs a completion callback. A frozen process queues it. */
  readonly complete: Complete;
  readonly log: Log;
}

/** Delay before the engine's deferred work runs. */
const laterUs = 100;
const cacheBytes = 64 * 1024;
const lossOfPower = 'the machine went down before the last writes were synced';

export class SimDisk {
  readonly volume: SimVolume;
  /** Called for every entry that is stored. An unsynced entry may still be lost in a power loss. */
  onEntry: ((key: ByteString, value: Uint8Array | undefined) => void) | undefined;
  /** The reason for a detected data loss, until the node has recorded it. */
  loss: string | undefined = undefined;
  /** True if the disk was corrupted, so that data in the process's memory may be missing on disk. */
  isDamaged = false;
  /** True if writes were acknowledged that may not be synced. */
  mayHaveUnsyncedWrites = false;
  readonly #prng: Prng;
  readonly #profile: DiskProfile;
  #storage: SimStorage | undefined;
  #entries: ReadonlyMap<ByteString, Uint8Array> = new Map();
  /** The value of `volume.changes` when `#entries` was read. */
  #entriesAt = -1;

  constructor(schedule: Schedule, prng: Prng, profile: DiskProfile) {
    this.#prng = prng;
    this.#profile = profile;
    this.volume = new SimVolume(schedule, prng.fork(), profile);
  }

  /**
   * Kills the previous process and opens the store for a new one. A store that is too damaged to open is
   * wiped.
   * @throws CodedError
   */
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
    const now = (): number => schedule.now / 1000;
    this.#storage = new SimStorage(this, { ...this.#options, disk, log, later, now });
    return this.#storage;
  }

  get #options(): Omit<EngineOptions, 'disk' | 'log' | 'later'> {
    return {
      hasLostPower: this.loss === lossOfPower,
      random: this.#prng,
      compression: RUN_LENGTHS,
      isCounted: isKey,
      logBytes: this.#profile.logBytes,
      // Nodes hold a few thousand bytes, so some stores exceed this threshold.
      largeBytes: this.#profile.logBytes / 2,
      // With the default allowance, value-log GC would hardly ever run on so little data.
      space: { ...SPACE_POLICY_DEFAULT, allowanceWalFiles: this.#profile.logBytes > 4096 ? 0 : 2 },
      // Most rows are small, and would otherwise never be references.
      referenceBytesMin: 32,
      blockCacheBytes: cacheBytes,
      rowCacheBytes: cacheBytes,
    };
  }

  /** Kills the process. Any prefix of an in-flight write may be stored. */
  crash(): void {
    this.volume.crash();
    this.#ended();
  }

  /**
   * Cuts the power. Unsynced writes may be lost, in any order.
   * @param torn if true, each unsynced sector is lost with probability 0.5
   */
  losePower(torn = false): void {
    this.volume.losePower(torn ? 0.5 : undefined);
    if (this.mayHaveUnsyncedWrites && this.#profile.hasBootId) this.loss = lossOfPower;
    this.mayHaveUnsyncedWrites = false;
    this.#ended();
  }

  /** Replaces the disk with an empty one. */
  wipe(): void {
    this.restore(new Map());
    this.isDamaged = false;
  }

  /** Copies the files, as a backup would. */
  snapshot(): DiskSnapshot {
    return this.volume.files();
  }

  /** Restores the disk from a snapshot. */
  restore(snapshot: DiskSnapshot): void {
    this.volume.restore(snapshot);
    this.loss = undefined;
    this.mayHaveUnsyncedWrites = false;
    this.#storage = undefined;
  }

  /** The engine snapshots that the running process has not closed. */
  get openSnapshots(): number {
    return this.#storage?.openSnapshots.size ?? 0;
  }

  /** The oldest write batch that the running process is waiting for. */
  get awaitedBatch(): readonly StorageWrite[] | undefined {
    return this.#storage?.awaitedBatches.values().next().value;
  }

  /** Makes the disk full, or lifts the limit. */
  set full(isFull: boolean) {
    this.volume.bytesMax = isFull ? 0 : Number.POSITIVE_INFINITY;
  }

  /**
   * Silently rewrites a row with one bit flipped, as faulty memory would. Only the row's checksum can detect
   * it.
   * @returns false if the row is missing or being written, or if no process is accepting writes
   */
  rot(key: ByteString, bit: number): boolean {
    const value = this.peek(key);
    const storage = this.#storage;
    if (value === undefined || value.length === 0) return false;
    if (storage === undefined || storage.isClosing || storage.isWriting(key)) return false;
    const corrupted = value.slice();
    corrupted[(bit >>> 3) % corrupted.length]! ^= 1 << (bit & 7);
    storage.store([{ key, value: corrupted }]);
    return true;
  }

  /** Flips a bit or makes a sector unreadable, at a random place on the disk. */
  decay(random: Prng): void {
    const files = [...this.volume.files()].filter(([, { length }]) => length > 0);
    if (files.length === 0) return;
    const [name, { length }] = random.pick(files);
    this.isDamaged = true;
    if (random.chance(0.7)) this.volume.flip(name, random.below(8 * length));
    else this.volume.break(name, random.below(length));
  }

  /** Returns a stored value. For oracles only. */
  peek(key: ByteString): Uint8Array | undefined {
    return this.#read().get(key);
  }

  /** Returns all stored entries. For oracles only. */
  entries(): IterableIterator<[ByteString, Uint8Array]> {
    return this.#read().entries();
  }

  #read(): ReadonlyMap<ByteString, Uint8Array> {
    const { changes } = this.volume;
    if (changes !== this.#entriesAt) {
      this.#entries = this.isDamaged ? this.readFromCopy() : (this.#storage?.all() ?? this.readFromCopy());
      this.#entriesAt = changes;
    }
    return this.#entries;
  }

  /** Opens a copy of the volume and returns the entries that a new process would find. */
  readFromCopy(): ReadonlyMap<ByteString, Uint8Array> {
    if (this.volume.isEmpty) return new Map();
    const deferred: (() => void)[] = [];
    const later = (run: () => void): void => void deferred.push(run);
    const options = { ...this.#options, disk: this.volume.copy().open(), log: LOG_SILENT, later };
    try {
      const storage = new SimStorage(undefined, options);
      // The engine reports damage once, in the next iteration. After that, the remaining entries are
      // readable.
      for (;;) {
        const found = storage.all();
        if (found !== undefined) return found;
        deferred.shift()!();
      }
    } catch (error) {
      // The store cannot be opened.
      if (error instanceof CodedError) return new Map();
      throw error;
    }
  }

  /** Reports the entries of unacknowledged batches that were stored before the process exited. */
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

/** The most entries that the engine returns at once. */
const pageEntries = 10_000;

export class SimStorage extends EngineStorage {
  /** Called when a batch is submitted. */
  onWrite: ((batch: readonly StorageWrite[]) => void) | undefined;
  /** Called at each completion, for the trace. */
  onDone: ((entries: number, failed: boolean) => void) | undefined;
  /** Incomplete batches in submission order. Failed batches stay, because they may be partly stored. */
  readonly batches: Set<readonly StorageWrite[]> = new Set();
  /** The batches that have neither completed nor failed. */
  readonly awaitedBatches: Set<readonly StorageWrite[]> = new Set();
  /** True once the engine accepts no more writes. */
  isClosing = false;
  readonly openSnapshots: Set<StorageSnapshot> = new Set();
  readonly #disk: SimDisk | undefined;

  constructor(disk: SimDisk | undefined, options: EngineOptions) {
    super(options);
    this.#disk = disk;
  }

  override get loss(): string | undefined {
    return super.loss ?? this.#disk?.loss;
  }

  get isLossCertain(): boolean {
    return super.loss !== undefined;
  }

  override lossRecorded(): void {
    if (this.#disk !== undefined) this.#disk.loss = undefined;
    super.lossRecorded();
  }

  override write(
    batch: readonly StorageWrite[],
    durability: Durability,
    done: (error?: CodedError) => void,
  ): void {
    this.onWrite?.(batch);
    this.batches.add(batch);
    this.awaitedBatches.add(batch);
    if (durability === 'interval' && this.#disk !== undefined) this.#disk.mayHaveUnsyncedWrites = true;
    super.write(batch, durability, (error) => {
      this.awaitedBatches.delete(batch);
      if (error === undefined) {
        this.batches.delete(batch);
        for (const { key, value } of batch) this.#disk?.onEntry?.(key, value);
      }
      this.onDone?.(batch.length, error !== undefined);
      done(error);
    });
  }

  override snapshot(): StorageSnapshot {
    const snapshot = super.snapshot();
    this.openSnapshots.add(snapshot);
    return {
      range: (query) => snapshot.range(query),
      close: () => {
        this.openSnapshots.delete(snapshot);
        snapshot.close();
      },
    };
  }

  override close(done: (error?: CodedError) => void): void {
    this.isClosing = true;
    super.close((error) => {
      if (error === undefined && this.#disk !== undefined) this.#disk.mayHaveUnsyncedWrites = false;
      done(error);
    });
  }

  /** Writes a batch without the node's knowledge. */
  store(batch: readonly StorageWrite[]): void {
    super.write(batch, 'interval', () => {});
  }

  isWriting(key: ByteString): boolean {
    for (const batch of this.batches) if (batch.some((row) => row.key === key)) return true;
    return false;
  }

  /** Returns all stored entries, or undefined if the engine cannot read them now. */
  all(): ReadonlyMap<ByteString, Uint8Array> | undefined {
    const all = new Map<ByteString, Uint8Array>();
    try {
      for (let from = ''; ;) {
        const entries = this.readRange({ from, to: '\xff\xff\xff', limit: pageEntries });
        for (const { key, value } of entries) all.set(key, value);
        if (entries.length < pageEntries) return all;
        from = `${entries.at(-1)!.key}\0`;
      }
    } catch (error) {
      if (error instanceof CodedError) return undefined;
      throw error;
    }
  }
}

/** Run-length encoding: fast, deterministic, and effective on the padded values of simulated clients. */
const RUN_LENGTHS: Compression = {
  compress(bytes) {
    const packed: number[] = [];
    for (let at = 0; at < bytes.length;) {
      const byte = bytes[at]!;
      let end = at + 1;
      while (end < bytes.length && end - at < 255 && bytes[end] === byte) end++;
      packed.push(end - at, byte);
      at = end;
    }
    return Uint8Array.from(packed);
  },
  decompress(packed, length, into) {
    const bytes = into.subarray(0, length);
    let at = 0;
    // Most runs are too short for `fill` to pay.
    for (let i = 0; i < packed.length; i += 2)
      for (const end = at + packed[i]!; at < end; at++) bytes[at] = packed[i + 1]!;
    if (at !== length) throw new RangeError('decompressed length does not match');
    return bytes;
  },
};

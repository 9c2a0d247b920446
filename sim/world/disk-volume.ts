/**
 * A simulated volume whose files fail in the ways that real disks can.
 *
 * `SimVolume` outlives processes; `open` returns a process's disk port. Each file has two contents: the
 * visible one that reads see, and the durable one that survives a power loss. A write changes the visible
 * content. Its 512-byte sectors become durable on fsync, or earlier through random write-back in any order.
 * After a power loss, each unsynced sector is old, new or torn, and a grown file may contain zeros or stale
 * data from another file. File creations and removals are equally uncertain until the directory is synced.
 *
 * A killed process is not interrupted: it continues on private copies of the files, and its completions never
 * run. A test can therefore kill a process in the middle of any operation, from `onStep`.
 */

import { assert } from '../../src/base/assert.ts';
import { CodedError, type ErrorCode } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import { Slab } from '../../src/base/slab.ts';
import type { Disk, DiskDone, DiskFile } from '../../src/ports/disk.ts';
import { type Micros, Schedule } from './schedule.ts';

/** Runs a completion callback in the process that has the disk open. */
export type Complete = (run: () => void) => void;

export interface VolumeProfile {
  /**
   * Fraction of writes that complete asynchronously; the others complete before the call returns. At 1, the disk
   * also reports slow reads.
   */
  readonly writeLaterShare: number;
  /**
   * Latency of an asynchronous operation: a minimum, plus an exponentially distributed delay with this mean.
   */
  readonly delayMinUs: number;
  readonly delayMeanUs: number;
  /** Fraction of writes after which the OS writes back some dirty sectors. */
  readonly writeBackShare: number;
  /**
   * True if zeros at the end of a file take no space, as on a file system that compresses. Overwriting them then fails on a
   * full disk.
   */
  readonly hasHoles?: boolean;
}

export const VOLUME_PROFILE_IDLE: VolumeProfile = {
  writeLaterShare: 0.1,
  delayMinUs: 50,
  delayMeanUs: 500,
  writeBackShare: 0.1,
};

const sectorBytes = 512;
const holeBytesMin = 64;
const slab = new Slab();

/** A file's visible and durable contents. */
class SimContent {
  bytes: Uint8Array = new Uint8Array(sectorBytes);
  size = 0;
  /** The end of the bytes that take space. It is below `size` if the file ends with a hole. */
  allocated = 0;
  #durable: Uint8Array = new Uint8Array(sectorBytes);
  #durableSize = 0;
  /** Unsynced sectors, each with the sequence number of its last write. */
  readonly dirty: Map<number, number> = new Map();
  /** Unreadable sectors. */
  readonly unreadable: Set<number> = new Set();
  #writes = 0;

  /** @param holeBytes the number of zeros at the end of `bytes` that take no space */
  write(at: number, bytes: Uint8Array, holeBytes = 0): void {
    if (bytes.length === 0) return;
    const end = at + bytes.length;
    if (holeBytes < bytes.length) this.allocated = Math.max(this.allocated, end - holeBytes);
    if (end > this.bytes.length) {
      const larger = new Uint8Array(Math.max(end, this.bytes.length * 2));
      larger.set(this.bytes.subarray(0, this.size));
      this.bytes = larger;
    }
    this.bytes.set(bytes, at);
    this.#touch(Math.min(at, this.size), end);
    this.size = Math.max(this.size, end);
  }

  truncate(size: number): void {
    if (size >= this.size) return;
    this.bytes.fill(0, size, this.size);
    this.#touch(size, this.size);
    this.size = size;
    this.allocated = Math.min(this.allocated, size);
  }

  /** The content that is certain to survive a power loss. */
  get durable(): Uint8Array {
    return this.#durable.subarray(0, this.#durableSize);
  }

  /** Sets the durable file size. Growth is zero-filled. */
  set durableSize(size: number) {
    if (size > this.#durable.length) {
      this.#durable = resized(this.durable, Math.max(size, 2 * this.#durable.length));
    } else if (size < this.#durableSize) this.#durable.fill(0, size, this.#durableSize);
    this.#durableSize = size;
  }

  /** Makes a sector durable, extending the durable size if needed. */
  writeBack(sector: number, bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    const at = sector * sectorBytes;
    if (at + bytes.length > this.#durableSize) this.durableSize = at + bytes.length;
    this.#durable.set(bytes, at);
  }

  /** Returns a snapshot of the sectors that an fsync would make durable. */
  dirtySectors(): DirtySector[] {
    const sectors: DirtySector[] = [];
    for (const [sector, write] of this.dirty) {
      const at = sector * sectorBytes;
      const bytes = slab.copy(this.bytes.subarray(at, Math.min(this.size, at + sectorBytes)));
      sectors.push({ sector, write, bytes });
    }
    return sectors;
  }

  sector(sector: number): Uint8Array {
    return this.bytes.slice(sector * sectorBytes, Math.min(this.size, (sector + 1) * sectorBytes));
  }

  /** Returns a deep copy for the next process. */
  copy(): SimContent {
    const copy = new SimContent();
    copy.bytes = this.bytes.slice();
    copy.size = this.size;
    copy.allocated = this.allocated;
    copy.#durable = this.#durable.slice();
    copy.#durableSize = this.#durableSize;
    for (const [sector, write] of this.dirty) copy.dirty.set(sector, write);
    copy.#writes = this.#writes;
    for (const sector of this.unreadable) copy.unreadable.add(sector);
    return copy;
  }

  /** Creates a fully durable file. */
  static of(bytes: Uint8Array): SimContent {
    const content = new SimContent();
    content.bytes = bytes.slice();
    content.size = content.allocated = bytes.length;
    content.#durable = bytes.slice();
    content.#durableSize = bytes.length;
    return content;
  }

  #touch(from: number, to: number): void {
    this.#writes++;
    for (let sector = Math.floor(from / sectorBytes); sector * sectorBytes < to; sector++) {
      this.dirty.set(sector, this.#writes);
    }
  }
}

interface DirtySector {
  readonly sector: number;
  /** Sequence number of the sector's last write. */
  readonly write: number;
  readonly bytes: Uint8Array;
}

function resized(bytes: Uint8Array, length: number): Uint8Array {
  const other = new Uint8Array(length);
  other.set(bytes.subarray(0, length));
  return other;
}

type Names = Map<string, SimContent>;

/** A write that the device has not completed. */
interface InFlightWrite {
  readonly content: SimContent;
  readonly at: number;
  readonly bytes: Uint8Array;
}

export class SimVolume {
  /** Capacity in bytes. A write that exceeds it is partly stored and then fails. */
  bytesMax: number = Number.POSITIVE_INFINITY;
  /** Number of upcoming fsyncs that fail. Their data may or may not survive the next power loss. */
  syncsFail = 0;
  /** Number of upcoming writes that are partly stored and then fail with an I/O error. */
  writesFail = 0;
  /** True if a write or an fsync has failed in that way since the process started, also one in the background. */
  hasFailed = false;
  /** Multiplier for all latencies. */
  slowFactor = 1;
  /** Latency added to every operation. Writes then complete asynchronously. */
  addedDelayUs: Micros = 0;
  /** Latency added to the operations that the page cache does not serve. */
  syncDelayUs: Micros = 0;
  /** The operations that do not complete until `recover`: all, or all except writes and reads, which the page cache serves. */
  hung: 'none' | 'syncs' | 'all' = 'none';
  /** The operations that wait for a hung disk. */
  readonly held: (() => void)[] = [];
  /** Called before and after each operation takes effect. It may kill the process. */
  onStep: (() => void) | undefined;
  /** Number of fsyncs so far. */
  syncs = 0;
  /** Incremented whenever the visible content changes. */
  changes = 0;
  readonly schedule: Schedule;
  readonly prng: Prng;
  readonly profile: VolumeProfile;
  #names: Names = new Map();
  #namesDurable: Names = new Map();
  #holder: SimVolumeDisk | undefined;

  constructor(schedule: Schedule, prng: Prng, profile: VolumeProfile = VOLUME_PROFILE_IDLE) {
    this.schedule = schedule;
    this.prng = prng;
    this.profile = profile;
  }

  /** Ends a hang or an added delay. */
  recover(): void {
    this.hung = 'none';
    this.addedDelayUs = 0;
    this.syncDelayUs = 0;
    for (const resume of this.held.splice(0)) resume();
  }

  /** True while even a write to the page cache would block. */
  get isCongested(): boolean {
    return this.hung === 'all' || this.addedDelayUs > 0;
  }

  /** Kills the previous process and returns the disk port of a new one. `complete` runs its completions. */
  open(complete: Complete = (run) => run()): Disk {
    this.crash();
    this.#holder = new SimVolumeDisk(this, this.#names, complete);
    return this.#holder;
  }

  /** Kills the process. A random prefix of each in-flight write is stored. */
  crash(): void {
    const holder = this.#holder;
    if (holder === undefined) return;
    this.#holder = undefined;
    this.changes++;
    const copies = new Map<SimContent, SimContent>();
    const copyOf = (content: SimContent): SimContent => {
      const copy = copies.get(content) ?? content.copy();
      copies.set(content, copy);
      return copy;
    };
    this.#names = new Map([...this.#names].map(([name, content]) => [name, copyOf(content)]));
    this.#namesDurable = new Map([...this.#namesDurable].map(([name, content]) => [name, copyOf(content)]));
    for (const { content, at, bytes } of holder.end()) {
      copies.get(content)?.write(at, bytes.subarray(0, this.prng.below(bytes.length + 1)));
    }
  }

  /**
   * Simulates a power loss. Unsynced data may survive, be lost or be torn.
   * @param keptShare probability that an unsynced sector survives
   */
  losePower(keptShare: number = this.prng.pick([0, 0.5, 0.9, 1])): void {
    this.crash();
    this.changes++;
    const survivors: Names = new Map();
    for (const name of new Set([...this.#names.keys(), ...this.#namesDurable.keys()])) {
      const content = (this.prng.chance(0.5) ? this.#names : this.#namesDurable).get(name);
      if (content !== undefined) survivors.set(name, SimContent.of(this.#survivor(content, keptShare)));
    }
    this.#names = survivors;
    this.#namesDurable = new Map(survivors);
  }

  /** Silently flips a bit in both the visible and the durable content of a file. */
  flip(name: string, bit: number): void {
    this.changes++;
    const content = this.#contentOf(name);
    const at = bit >>> 3;
    assert(at < content.size, 'the bit to flip is within the file');
    content.bytes[at]! ^= 1 << (bit & 7);
    const { durable } = content;
    if (at < durable.length) durable[at]! ^= 1 << (bit & 7);
  }

  /** Makes the sector at this offset unreadable. */
  break(name: string, at: number): void {
    this.changes++;
    this.#contentOf(name).unreadable.add(Math.floor(at / sectorBytes));
  }

  /** Returns a copy of the visible files, for tests and snapshots. */
  files(): Map<string, Uint8Array> {
    return new Map([...this.#names].map(([name, { bytes, size }]) => [name, bytes.slice(0, size)]));
  }

  /** Replaces all files, durably. */
  restore(files: ReadonlyMap<string, Uint8Array>): void {
    this.crash();
    this.changes++;
    this.#names = new Map([...files].map(([name, bytes]) => [name, SimContent.of(bytes)]));
    this.#namesDurable = new Map(this.#names);
  }

  /** Returns a new volume with the same visible content. */
  copy(): SimVolume {
    const copy = new SimVolume(new Schedule(), new Prng(1), VOLUME_PROFILE_IDLE);
    copy.#names = new Map([...this.#names].map(([name, content]) => [name, content.copy()]));
    return copy;
  }

  get isEmpty(): boolean {
    return this.#names.size === 0;
  }

  get bytesUsed(): number {
    let used = 0;
    for (const { allocated } of this.#names.values()) used += allocated;
    return used;
  }

  /** Remaining capacity in bytes. */
  get bytesFree(): number {
    return Math.max(0, this.bytesMax - this.bytesUsed);
  }

  /** Records the directory entries that are now durable. */
  namesSynced(names: Names): void {
    this.#namesDurable = names;
  }

  #contentOf(name: string): SimContent {
    const content = this.#names.get(name);
    assert(content !== undefined, 'the file exists');
    return content;
  }

  /**
   * Returns a file's content after a power loss. Each unsynced sector survives with probability `keptShare`.
   */
  #survivor(content: SimContent, keptShare: number): Uint8Array {
    const { prng } = this;
    const { durable } = content;
    const size = prng.pick([
      durable.length,
      content.size,
      prng.between(...ordered(durable.length, content.size)),
    ]);
    const bytes = resized(durable, size);
    for (const sector of content.dirty.keys()) {
      const at = sector * sectorBytes;
      if (at >= size) continue;
      let fresh = content.sector(sector);
      if (!prng.chance(keptShare)) {
        if (at < durable.length || !prng.chance(0.2)) continue;
        fresh = this.#staleSector();
      } else if (prng.chance(0.1)) fresh = fresh.subarray(0, prng.below(fresh.length + 1));
      bytes.set(fresh.subarray(0, size - at), at);
    }
    return bytes;
  }

  /** Returns a random sector of a random file, as stale data. */
  #staleSector(): Uint8Array {
    const content = this.prng.pick([...this.#names.values()]);
    return content.sector(this.prng.below(Math.ceil(content.size / sectorBytes) + 1));
  }
}

/** Returns the number of zeros at the end of a write, or 0 if they are too few for a hole. */
function holeBytesOf(bytes: Uint8Array): number {
  const zeros = bytes.length - 1 - bytes.findLastIndex((byte) => byte !== 0);
  return zeros < holeBytesMin ? 0 : zeros;
}

function ordered(a: number, b: number): [number, number] {
  return a < b ? [a, b] : [b, a];
}

class SimVolumeDisk implements Disk {
  readonly volume: SimVolume;
  readonly #names: Names;
  readonly #complete: Complete;
  readonly #writes = new Set<InFlightWrite>();
  #ended = false;
  /** Sequence numbers of the last directory fsync that started, and of the latest that completed. */
  #nameSyncs = 0;
  #nameSyncDone = 0;

  constructor(volume: SimVolume, names: Names, complete: Complete) {
    this.volume = volume;
    this.#names = names;
    this.#complete = complete;
  }

  get hasSlowReads(): boolean {
    return this.volume.slowFactor > 1 || this.volume.isCongested || this.volume.profile.writeLaterShare === 1;
  }

  list(): string[] {
    return [...this.#names.keys()].sort();
  }

  open(name: string): DiskFile {
    const content = this.#names.get(name);
    if (content === undefined) throw simulatedError('storage-failed', `there is no file ${name}`);
    return new SimFile(this, content);
  }

  create(name: string): DiskFile {
    if (this.#names.has(name)) throw simulatedError('storage-failed', `there is a file ${name}`);
    if (this.volume.bytesFree === 0) throw simulatedError('storage-full', 'no space left');
    const content = new SimContent();
    this.step(() => this.#names.set(name, content));
    return new SimFile(this, content);
  }

  remove(name: string, done: DiskDone): void {
    this.later(() => {
      this.changed();
      if (!this.#names.delete(name)) return simulatedError('storage-failed', `there is no file ${name}`);
      return undefined;
    }, done);
  }

  freeBytes(): number {
    return this.volume.bytesFree;
  }

  syncNames(done: DiskDone): void {
    const names = new Map(this.#names);
    const order = ++this.#nameSyncs;
    this.later(() => {
      if (this.syncFails()) return simulatedError('storage-failed', 'input/output error');
      // An fsync that started earlier but completes later must not undo a newer one.
      if (this.#ended || order < this.#nameSyncDone) return undefined;
      this.#nameSyncDone = order;
      this.volume.namesSynced(names);
      return undefined;
    }, done);
  }

  /** Performs a write, synchronously or after a delay. */
  write(write: InFlightWrite, done: DiskDone): void {
    const { volume } = this;
    this.#writes.add(write);
    const run = (): CodedError | undefined => {
      this.#writes.delete(write);
      this.changed();
      return this.#store(write);
    };
    if (volume.prng.chance(volume.profile.writeLaterShare) || volume.isCongested) this.later(run, done, true);
    else {
      let error: CodedError | undefined;
      this.step(() => {
        error = run();
      });
      if (!this.#ended) done(error);
    }
  }

  /**
   * Runs an operation after a random delay. `done` is called only if the process is still alive.
   * @param isCached the page cache can serve it
   */
  later(run: () => CodedError | undefined, done: DiskDone, isCached = false): void {
    const { schedule, prng, profile, slowFactor, addedDelayUs, syncDelayUs, hung, held } = this.volume;
    if (hung === 'all' || (hung === 'syncs' && !isCached)) {
      held.push(() => this.later(run, done, isCached));
      return;
    }
    const delay: Micros = profile.delayMinUs - profile.delayMeanUs * Math.log(1 - prng.unit());
    schedule.after(delay * slowFactor + addedDelayUs + (isCached ? 0 : syncDelayUs), () => {
      let error: CodedError | undefined;
      this.step(() => {
        error = run();
      });
      if (!this.#ended) this.#complete(() => done(error));
    });
  }

  /** Runs one step, calling `onStep` before and after it while the process is alive. */
  step(run: () => void): void {
    if (!this.#ended) this.volume.onStep?.();
    // A killed process continues on its private copy of the files.
    run();
    if (!this.#ended) this.volume.onStep?.();
  }

  /** Records a change of the visible content, if the process is alive. */
  changed(): void {
    if (!this.#ended) this.volume.changes++;
  }

  syncFails(): boolean {
    const { volume } = this;
    if (this.#ended) return false;
    volume.syncs++;
    if (volume.syncsFail === 0) return false;
    volume.syncsFail--;
    volume.hasFailed = true;
    return true;
  }

  /** Marks the process as killed and returns its in-flight writes. */
  end(): InFlightWrite[] {
    this.#ended = true;
    return [...this.#writes];
  }

  #store({ content, at, bytes }: InFlightWrite): CodedError | undefined {
    const { volume } = this;
    const { prng, profile, bytesFree } = volume;
    if (volume.writesFail > 0 && !this.#ended) {
      volume.writesFail--;
      volume.hasFailed = true;
      content.write(at, bytes.subarray(0, prng.below(bytes.length + 1)));
      return simulatedError('storage-failed', 'input/output error');
    }
    const holeBytes = profile.hasHoles === true ? holeBytesOf(bytes) : 0;
    const roomBytes = content.allocated + bytesFree - at;
    const fits = bytes.length - holeBytes <= roomBytes || this.#ended;
    if (fits) content.write(at, bytes, holeBytes);
    else content.write(at, bytes.subarray(0, Math.max(0, roomBytes)));
    if (prng.chance(profile.writeBackShare)) {
      for (const sector of content.dirty.keys()) {
        if (prng.chance(0.3)) content.writeBack(sector, content.sector(sector));
      }
    }
    return fits ? undefined : simulatedError('storage-full', 'no space left');
  }
}

class SimFile implements DiskFile {
  readonly #disk: SimVolumeDisk;
  readonly #content: SimContent;
  #closed = false;

  constructor(disk: SimVolumeDisk, content: SimContent) {
    this.#disk = disk;
    this.#content = content;
  }

  get size(): number {
    return this.#content.size;
  }

  read(at: number, into: Uint8Array): number {
    assert(!this.#closed, 'a closed file is not read');
    const { bytes, size, unreadable } = this.#content;
    const count = Math.max(0, Math.min(into.length, size - at));
    for (const sector of unreadable) {
      if (sector * sectorBytes < at + count && (sector + 1) * sectorBytes > at) {
        throw simulatedError('corrupt', 'a sector cannot be read');
      }
    }
    into.set(bytes.subarray(at, at + count));
    return count;
  }

  write(at: number, bytes: Uint8Array, done: DiskDone): void {
    assert(!this.#closed, 'a closed file is not written');
    this.#disk.write({ content: this.#content, at, bytes }, done);
  }

  prefetch(_at: number, _bytes: number, done: () => void): void {
    assert(!this.#closed, 'a closed file is not read');
    this.#disk.later(() => undefined, done, true);
  }

  truncate(size: number): void {
    assert(!this.#closed, 'a closed file is not truncated');
    this.#disk.step(() => {
      this.#disk.changed();
      this.#content.truncate(size);
    });
  }

  sync(done: DiskDone): void {
    assert(!this.#closed, 'a closed file is not synced');
    const content = this.#content;
    const { size } = content;
    const sectors = content.dirtySectors();
    this.#disk.later(() => {
      const { prng } = this.#disk.volume;
      const fails = this.#disk.syncFails();
      if (!fails) content.durableSize = size;
      for (const { sector, write, bytes } of sectors) {
        // After a failed fsync, the OS marks sectors clean even if they never reached the disk.
        if (!fails || prng.chance(0.5)) content.writeBack(sector, bytes);
        if (content.dirty.get(sector) === write) content.dirty.delete(sector);
      }
      return fails ? simulatedError('storage-failed', 'input/output error') : undefined;
    }, done);
  }

  close(): void {
    assert(!this.#closed, 'a file is closed once');
    this.#closed = true;
  }
}

function simulatedError(code: ErrorCode, message: string): CodedError {
  return new CodedError(code, code === 'corrupt' ? 'none' : 'unknown', `simulated volume: ${message}`);
}

/**
 * The simulated volume: files that behave as badly as real disks may.
 *
 * `SimVolume` is the disk and outlives processes; `open` gives a process its disk port on it. Each file has two contents: what
 * reads see, and what a power loss leaves. A write changes the first; sectors of 512 bytes reach the second when they are
 * synced, or earlier, by chance and in any order, as a system writes them back. After a power loss each sector that was not
 * synced is old or new, or torn; where the file had grown there may be zeros, or what the disk held there before: a piece of
 * another file. The names of new and removed files are as uncertain until they are synced.
 *
 * A process that was killed or lost its power is not stopped: it goes on with files that nobody else sees, and its completions
 * never come. So a test can end a process in the middle of any operation: `onStep` is called before and after each takes effect.
 */

import { assert } from '../src/base/assert.ts';
import { CodedError, type ErrorCode } from '../src/base/errors.ts';
import { Prng } from '../src/base/prng.ts';
import { Slab } from '../src/base/slab.ts';
import type { Disk, DiskDone, DiskFile } from '../src/ports/disk.ts';
import { type Micros, Schedule } from './schedule.ts';

/** Runs completions of the process that holds the disk. */
export type Complete = (run: () => void) => void;

export interface VolumeProfile {
  /** Share of the writes that wait for the device; the others are done before the call returns. */
  readonly writeLaterShare: number;
  /** Time of an operation that waits: at least, and added on average (exponential). */
  readonly delayMinUs: number;
  readonly delayMeanUs: number;
  /** Share of the writes after which the system writes back some sectors on its own. */
  readonly writeBackShare: number;
}

export const VOLUME_PROFILE_CALM: VolumeProfile = {
  writeLaterShare: 0.1,
  delayMinUs: 50,
  delayMeanUs: 500,
  writeBackShare: 0.1,
};

const sectorBytes = 512;
const slab = new Slab();

/** What is in a file, as its readers see it, and as a power loss would leave it. */
class SimContent {
  bytes: Uint8Array = new Uint8Array(sectorBytes);
  size = 0;
  #durable: Uint8Array = new Uint8Array(sectorBytes);
  #durableSize = 0;
  /** Sectors that were written and not synced since, with the number of their last write. */
  readonly dirty: Map<number, number> = new Map();
  /** Sectors the device cannot read any more. */
  readonly broken: Set<number> = new Set();
  #writes = 0;

  write(at: number, bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    const end = at + bytes.length;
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
  }

  /** What a power loss leaves for sure. */
  get durable(): Uint8Array {
    return this.#durable.subarray(0, this.#durableSize);
  }

  /** The file's end on the device; what is behind an earlier one is zeros. */
  set durableSize(size: number) {
    if (size > this.#durable.length) {
      this.#durable = resized(this.durable, Math.max(size, 2 * this.#durable.length));
    } else if (size < this.#durableSize) this.#durable.fill(0, size, this.#durableSize);
    this.#durableSize = size;
  }

  /** The system writes a sector back; with it the file's end moves as far as needed. */
  writeBack(sector: number, bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    const at = sector * sectorBytes;
    if (at + bytes.length > this.#durableSize) this.durableSize = at + bytes.length;
    this.#durable.set(bytes, at);
  }

  /** The sectors that a sync makes durable, as they are now. */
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

  /** The same content for the next process. */
  copy(): SimContent {
    const copy = new SimContent();
    copy.bytes = this.bytes.slice();
    copy.size = this.size;
    copy.#durable = this.#durable.slice();
    copy.#durableSize = this.#durableSize;
    for (const [sector, write] of this.dirty) copy.dirty.set(sector, write);
    copy.#writes = this.#writes;
    for (const sector of this.broken) copy.broken.add(sector);
    return copy;
  }

  /** A file that is wholly on the disk. */
  static of(bytes: Uint8Array): SimContent {
    const content = new SimContent();
    content.bytes = bytes.slice();
    content.size = bytes.length;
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
  /** Number of its last write. */
  readonly write: number;
  readonly bytes: Uint8Array;
}

function resized(bytes: Uint8Array, length: number): Uint8Array {
  const other = new Uint8Array(length);
  other.set(bytes.subarray(0, length));
  return other;
}

type Names = Map<string, SimContent>;

/** A write that the device has not finished. */
interface WriteUnderWay {
  readonly content: SimContent;
  readonly at: number;
  readonly bytes: Uint8Array;
}

export class SimVolume {
  /** Bytes of all files together; writes beyond it fail, after a part of them was stored. */
  bytesMax: number = Number.POSITIVE_INFINITY;
  /** The next syncs fail, this many. What they should have made durable is lost by the next power loss, or not. */
  syncsFail = 0;
  /** The next writes fail with an IO error, this many, after a part of them was stored. */
  writesFail = 0;
  /** Delays are multiplied by this. */
  slowFactor = 1;
  /** Called before and after each operation takes effect; it may end the process. */
  onStep: (() => void) | undefined;
  /** Syncs that were done. */
  syncs = 0;
  /** Raised whenever what can be read changes. */
  changes = 0;
  readonly schedule: Schedule;
  readonly prng: Prng;
  readonly profile: VolumeProfile;
  #names: Names = new Map();
  #namesDurable: Names = new Map();
  #holder: SimVolumeDisk | undefined;

  constructor(schedule: Schedule, prng: Prng, profile: VolumeProfile = VOLUME_PROFILE_CALM) {
    this.schedule = schedule;
    this.prng = prng;
    this.profile = profile;
  }

  /** The disk port of a new process; the one before it is killed. `complete` runs its completions. */
  open(complete: Complete = (run) => run()): Disk {
    this.crash();
    this.#holder = new SimVolumeDisk(this, this.#names, complete);
    return this.#holder;
  }

  /** The process is killed: of each write under way a first part is there, or nothing, or all. */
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
   * The power is gone, and comes back: what was not synced is there, or not, or in part.
   * @param keptShare of the sectors that were not synced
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

  /** Flips a bit of a file, on the disk and for all readers. Nobody is told. */
  flip(name: string, bit: number): void {
    this.changes++;
    const content = this.#contentOf(name);
    const at = bit >>> 3;
    assert(at < content.size, 'a bit to flip lies in the file');
    content.bytes[at]! ^= 1 << (bit & 7);
    const { durable } = content;
    if (at < durable.length) durable[at]! ^= 1 << (bit & 7);
  }

  /** The device cannot read this place any more. */
  break(name: string, at: number): void {
    this.changes++;
    this.#contentOf(name).broken.add(Math.floor(at / sectorBytes));
  }

  /** What is in the files, for tests: not a way for a process to read. */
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

  /** Another volume that holds the same, as far as it can be read. */
  copy(): SimVolume {
    const copy = new SimVolume(new Schedule(), new Prng(1), VOLUME_PROFILE_CALM);
    copy.#names = new Map([...this.#names].map(([name, content]) => [name, content.copy()]));
    return copy;
  }

  get isEmpty(): boolean {
    return this.#names.size === 0;
  }

  /** Bytes that can still be written. */
  get bytesFree(): number {
    let taken = 0;
    for (const { size } of this.#names.values()) taken += size;
    return Math.max(0, this.bytesMax - taken);
  }

  /** These names are durable now. */
  namesSynced(names: Names): void {
    this.#namesDurable = names;
  }

  #contentOf(name: string): SimContent {
    const content = this.#names.get(name);
    assert(content !== undefined, 'the file is there');
    return content;
  }

  /** What a power loss leaves of a file, when each sector that was not synced is kept with a chance of `keptShare`. */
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
        fresh = this.#leftover();
      } else if (prng.chance(0.1)) fresh = fresh.subarray(0, prng.below(fresh.length + 1));
      bytes.set(fresh.subarray(0, size - at), at);
    }
    return bytes;
  }

  /** A sector as some file has it. */
  #leftover(): Uint8Array {
    const content = this.prng.pick([...this.#names.values()]);
    return content.sector(this.prng.below(Math.ceil(content.size / sectorBytes) + 1));
  }
}

function ordered(a: number, b: number): [number, number] {
  return a < b ? [a, b] : [b, a];
}

class SimVolumeDisk implements Disk {
  readonly volume: SimVolume;
  readonly #names: Names;
  readonly #complete: Complete;
  readonly #writes = new Set<WriteUnderWay>();
  #ended = false;
  /** Syncs of names that began, and the latest of them that is done. */
  #nameSyncs = 0;
  #nameSyncDone = 0;

  constructor(volume: SimVolume, names: Names, complete: Complete) {
    this.volume = volume;
    this.#names = names;
    this.#complete = complete;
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

  syncNames(done: DiskDone): void {
    const names = new Map(this.#names);
    const order = ++this.#nameSyncs;
    this.later(() => {
      if (this.syncFails()) return simulatedError('storage-failed', 'input/output error');
      // One that began earlier and ends later takes nothing back.
      if (this.#ended || order < this.#nameSyncDone) return undefined;
      this.#nameSyncDone = order;
      this.volume.namesSynced(names);
      return undefined;
    }, done);
  }

  /** Writes, at once or in a while. */
  write(write: WriteUnderWay, done: DiskDone): void {
    const { volume } = this;
    this.#writes.add(write);
    const run = (): CodedError | undefined => {
      this.#writes.delete(write);
      this.changed();
      return this.#store(write);
    };
    if (volume.prng.chance(volume.profile.writeLaterShare)) this.later(run, done);
    else {
      let error: CodedError | undefined;
      this.step(() => {
        error = run();
      });
      if (!this.#ended) done(error);
    }
  }

  /** Does something after a while, then completes it; neither if the process ended. */
  later(run: () => CodedError | undefined, done: DiskDone): void {
    const { schedule, prng, profile, slowFactor } = this.volume;
    const delay: Micros = profile.delayMinUs - profile.delayMeanUs * Math.log(1 - prng.unit());
    schedule.after(delay * slowFactor, () => {
      let error: CodedError | undefined;
      this.step(() => {
        error = run();
      });
      if (!this.#ended) this.#complete(() => done(error));
    });
  }

  /** Takes effect, unless the process ended before. */
  step(run: () => void): void {
    if (!this.#ended) this.volume.onStep?.();
    // A process that ended goes on with files of its own.
    run();
    if (!this.#ended) this.volume.onStep?.();
  }

  /** What can be read changes, if the process is alive. */
  changed(): void {
    if (!this.#ended) this.volume.changes++;
  }

  syncFails(): boolean {
    const { volume } = this;
    if (this.#ended) return false;
    volume.syncs++;
    if (volume.syncsFail === 0) return false;
    volume.syncsFail--;
    return true;
  }

  /** The process ended: what it was writing. */
  end(): WriteUnderWay[] {
    this.#ended = true;
    return [...this.#writes];
  }

  #store({ content, at, bytes }: WriteUnderWay): CodedError | undefined {
    const { volume } = this;
    const { prng, profile, bytesFree } = volume;
    if (volume.writesFail > 0 && !this.#ended) {
      volume.writesFail--;
      content.write(at, bytes.subarray(0, prng.below(bytes.length + 1)));
      return simulatedError('storage-failed', 'input/output error');
    }
    const growth = at + bytes.length - content.size;
    const fits = growth <= bytesFree || this.#ended;
    content.write(at, fits ? bytes : bytes.subarray(0, Math.max(0, bytes.length - (growth - bytesFree))));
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
    const { bytes, size, broken } = this.#content;
    const count = Math.max(0, Math.min(into.length, size - at));
    for (const sector of broken) {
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

  truncate(size: number): void {
    assert(!this.#closed, 'a closed file is not cut');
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
        // After a failure the system takes sectors for clean that never reached the disk.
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

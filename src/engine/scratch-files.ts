/**
 * The engine's `ScratchSpace`: temporary files beside those of the store.
 *
 * A file's name is removed as soon as it is created, so the operating system frees its space when it is closed or the process dies.
 * Nothing is fsynced. Each chunk is followed by a CRC-32, which also covers its offset.
 */

import { assert } from '../base/assert.ts';
import { readU32, writeU32 } from '../base/bytes.ts';
import { crc32Of } from '../base/crc32.ts';
import { CodedError, caught } from '../base/errors.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import type { ScratchFile, ScratchSpace } from '../ports/storage.ts';

const namePattern = /^scratch-(\d{1,15})$/;
const checksumBytes = 4;
/** Appends are refused while more than this waits for the device. `afterWrites` waits for a quarter of it. */
const writingBytesMax = 4 * 1024 * 1024;

export class ScratchFiles implements ScratchSpace {
  readonly #disk: Disk;
  /** The files that take space. */
  readonly #open: Set<ChunkFile> = new Set();
  #nextNumber = 1;
  #usedBytes = 0;
  /** The free space at the last tick, less what has been appended since. */
  #freeBytes = 0;
  #writingBytes = 0;
  #waiting: (() => void)[] = [];

  /** Removes the files that a crash has left. @param freeBytes 0 if unknown */
  constructor(disk: Disk, freeBytes: number) {
    this.#disk = disk;
    this.tick(freeBytes, false);
    for (const name of disk.list()) {
      const number = namePattern.exec(name)?.[1];
      if (number === undefined) continue;
      this.#nextNumber = Math.max(this.#nextNumber, Number(number) + 1);
      disk.remove(name, () => {});
    }
  }

  create(): ScratchFile {
    return new ChunkFile(this);
  }

  afterWrites(proceed: () => void): void {
    if (this.#writingBytes <= writingBytesMax / 4) proceed();
    else this.#waiting.push(proceed);
  }

  /** @param isFull the store lacks space, so all files are given up */
  tick(freeBytes: number, isFull: boolean): void {
    if (isFull) this.#giveUp();
    else this.#freeBytes = freeBytes === 0 ? Number.POSITIVE_INFINITY : freeBytes;
  }

  close(): void {
    this.#waiting = [];
    this.#giveUp();
  }

  #giveUp(): void {
    this.#freeBytes = 0;
    for (const file of this.#open) file.close();
  }

  // ---- for `ChunkFile` ----

  /** The files may take half of the space that would be free without them. */
  hasRoom(bytes: number): boolean {
    return this.#writingBytes <= writingBytesMax && this.#usedBytes + 2 * bytes <= this.#freeBytes;
  }

  /** @throws CodedError */
  open(owner: ChunkFile): DiskFile {
    const name = `scratch-${this.#nextNumber++}`;
    const file = this.#disk.create(name);
    this.#open.add(owner);
    // If this fails, the next start removes the file.
    this.#disk.remove(name, () => {});
    return file;
  }

  writeBegan(bytes: number): void {
    this.#usedBytes += bytes;
    this.#freeBytes -= bytes;
    this.#writingBytes += bytes;
  }

  writeEnded(bytes: number): void {
    this.#writingBytes -= bytes;
    for (const proceed of this.#waiting.splice(0)) this.afterWrites(proceed);
  }

  closed(owner: ChunkFile, bytes: number): void {
    this.#open.delete(owner);
    this.#usedBytes -= bytes;
  }
}

class ChunkFile implements ScratchFile {
  readonly #space: ScratchFiles;
  #state: 'appendable' | 'read-only' | 'lost' = 'appendable';
  /** Created by the first append. */
  #file: DiskFile | undefined = undefined;
  #size = 0;
  /** By offset, the chunks whose write is in flight or has failed. A failure ends the appends, so these are few. */
  readonly #unwritten: Map<number, Uint8Array> = new Map();

  constructor(space: ScratchFiles) {
    this.#space = space;
  }

  get isLost(): boolean {
    return this.#state === 'lost';
  }

  append(bytes: Uint8Array): number | undefined {
    const length = bytes.length + checksumBytes;
    if (this.#state !== 'appendable' || !this.#space.hasRoom(length)) return undefined;
    const file = this.#file ?? caught(() => this.#space.open(this));
    if (file instanceof CodedError) {
      this.#state = 'read-only';
      return undefined;
    }
    this.#file = file;
    const at = this.#size;
    const chunk = new Uint8Array(length);
    chunk.set(bytes);
    writeU32(chunk, bytes.length, checksumOf(chunk, at));
    this.#size += length;
    this.#unwritten.set(at, chunk);
    this.#space.writeBegan(length);
    file.write(at, chunk, (error) => {
      if (error === undefined) this.#unwritten.delete(at);
      else if (this.#state === 'appendable') this.#state = 'read-only';
      this.#space.writeEnded(length);
    });
    return at;
  }

  read(at: number, length: number): Uint8Array {
    assert(this.#file !== undefined && !this.isLost, 'only a file with content is read');
    const unwritten = this.#unwritten.get(at);
    if (unwritten !== undefined) return unwritten.subarray(0, length);
    const chunk = new Uint8Array(length + checksumBytes);
    try {
      if (this.#file.read(at, chunk) < chunk.length || readU32(chunk, length) !== checksumOf(chunk, at))
        throw new CodedError(
          'corrupt',
          'none',
          'a temporary file fails its checksum; the disk may be failing',
        );
    } catch (error) {
      this.close();
      throw error;
    }
    return chunk.subarray(0, length);
  }

  close(): void {
    if (this.isLost) return;
    this.#state = 'lost';
    this.#unwritten.clear();
    this.#file?.close();
    this.#space.closed(this, this.#size);
  }
}

function checksumOf(chunk: Uint8Array, at: number): number {
  return crc32Of(chunk, 0, chunk.length - checksumBytes, at >>> 0);
}

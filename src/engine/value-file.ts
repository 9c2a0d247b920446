/** Files that hold values for key tables: logs that were flushed, and packed blocks made by cleaning. */

import { crc32 } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';
import type { DiskFile } from '../ports/disk.ts';
import { type Cache, cacheBaseOfFile } from './cache.ts';
import { readFrame, saltOf } from './frame.ts';
import type { ValueFileInfo } from './manifest.ts';
import { PassingBlock } from './passing-block.ts';
import type { ValuePlace } from './sstable-row.ts';

/** Packs blocks of values. What it gives must tell by itself how to unpack it. */
export interface Compression {
  pack(bytes: Uint8Array): Uint8Array;
  /**
   * @param length of what was packed
   * @param into where it goes; longer than `length`
   * @returns the part of `into` that it takes
   * @throws if it cannot be unpacked; CodedError if that is not the fault of the bytes
   */
  unpack(packed: Uint8Array, length: number, into: Uint8Array): Uint8Array;
}

/** What reading values needs of the store. */
export interface ValueHost {
  /** Blocks read lately. */
  readonly blocks: Cache<number, Uint8Array>;
  readonly compression: Compression;
  /** Reads of files for rows. */
  fileReads: number;
}

/** Frames with packed blocks, which are needed until they are unpacked. */
const packed = new PassingBlock();

export class ValueFile {
  readonly info: ValueFileInfo;
  readonly file: DiskFile;
  readonly salt: number;
  readonly #cacheBase: number;

  constructor(
    info: ValueFileInfo,
    file: DiskFile,
    store: number,
    cacheBase: number = info.isLog ? 0 : cacheBaseOfFile(),
  ) {
    this.info = info;
    this.file = file;
    this.salt = saltOf(store, info.number);
    this.#cacheBase = cacheBase;
  }

  /** The same file with other figures. */
  with(store: number, info: ValueFileInfo): ValueFile {
    return new ValueFile(info, this.file, store, this.#cacheBase);
  }

  /** Bytes on disk that would be free if only what counts were there. */
  get deadBytes(): number {
    const { bytes, liveBytes, rowBytes } = this.info;
    return bytes * (1 - liveBytes / Math.max(1, rowBytes));
  }

  /**
   * @param into where a value may go that is not packed, at least as long: it is good until the next one then
   * @param passing where a value goes, or a packed block instead of the cache: the same
   * @throws CodedError `corrupt` if the bytes are not those that were written
   */
  read(
    { at, check, frameBytes }: ValuePlace,
    length: number,
    host: ValueHost,
    { into, passing }: { readonly into?: Uint8Array; readonly passing?: PassingBlock | undefined } = {},
  ): Uint8Array {
    if (frameBytes > 0) {
      const block = this.#block(at, frameBytes, host, passing);
      if (check + length > block.length) throw this.#damage(at);
      return new Uint8Array(block.buffer, block.byteOffset + check, length);
    }
    host.fileReads++;
    const value = (into ?? passing?.memory(length))?.subarray(0, length) ?? new Uint8Array(length);
    if (this.file.read(at, value) !== length || crc32(value) !== check) throw this.#damage(at);
    return value;
  }

  #block(at: number, bytes: number, host: ValueHost, passing: PassingBlock | undefined): Uint8Array {
    const { blocks, compression } = host;
    const name = this.#cacheBase + at / 8;
    const kept = blocks.get(name);
    if (kept !== undefined) return kept;
    if (passing?.name === name) return passing.block;
    host.fileReads++;
    const frame = readFrame(this.file, at, bytes, this.salt, packed.memory(bytes));
    if (frame === undefined) throw this.#damage(at);
    const block = unpacked(frame, compression, passing);
    if (block === undefined) throw this.#damage(at);
    if (passing === undefined) blocks.put(name, block, block.length);
    else passing.hold(name, block);
    return block;
  }

  #damage(at: number): CodedError {
    const { number } = this.info;
    return new CodedError('corrupt', 'none', `a value in file ${number} is damaged, at byte ${at}`);
  }
}

/**
 * The rows in a frame of values, in other memory than the frame; undefined if they cannot be unpacked.
 * @param passing where they go; else to memory of their own
 * @throws CodedError if nothing here can unpack such a frame
 */
export function unpacked(
  { payload, number }: { payload: Uint8Array; number: number },
  compression: Compression,
  passing?: PassingBlock,
): Uint8Array | undefined {
  const bytes = (number === 0 ? payload.length : number) + 1;
  const into = passing?.memory(bytes) ?? new Uint8Array(bytes);
  if (number === 0) {
    into.set(payload);
    return into.subarray(0, payload.length);
  }
  try {
    const block = compression.unpack(payload, number, into);
    return block.length === number ? block : undefined;
  } catch (error) {
    if (error instanceof CodedError) throw error;
    return undefined;
  }
}

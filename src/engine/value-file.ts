/**
 * The reader of value log files, which hold the separated values: flushed WAL files, and files of compressed
 * blocks.
 */

import { crc32 } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';
import type { DiskFile } from '../ports/disk.ts';
import { type Cache, cacheBaseOfFile } from './cache.ts';
import { readFrame, saltOf } from './frame.ts';
import type { ValueFileInfo } from './manifest.ts';
import { PassingBlock } from './passing-block.ts';
import type { ValuePlace } from './sstable-row.ts';

/** Compresses value blocks. The output must identify its own codec. */
export interface Compression {
  pack(bytes: Uint8Array): Uint8Array;
  /**
   * @param length the uncompressed length
   * @param into the output buffer; longer than `length`
   * @returns the filled part of `into`
   * @throws if decompression fails; a CodedError if the cause is not corrupt input
   */
  unpack(packed: Uint8Array, length: number, into: Uint8Array): Uint8Array;
}

/** The services that reading values needs from the store. */
export interface ValueHost {
  /** The block cache. */
  readonly blocks: Cache<number, Uint8Array>;
  readonly compression: Compression;
  /** The number of file reads for rows. */
  fileReads: number;
}

/** Holds a compressed frame until it is decompressed. */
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

  /** Returns a handle to the same open file with updated accounting. */
  with(store: number, info: ValueFileInfo): ValueFile {
    return new ValueFile(info, this.file, store, this.#cacheBase);
  }

  /** The estimated disk bytes that garbage collection would free. */
  get deadBytes(): number {
    const { bytes, liveBytes, rowBytes } = this.info;
    return bytes * (1 - liveBytes / Math.max(1, rowBytes));
  }

  /**
   * Reads a value. If a buffer is given, the result is valid until that is reused.
   * @param into a buffer for a raw value, at least `length` bytes
   * @param scratch a buffer for a raw value, or for a block instead of the block cache
   * @throws CodedError `corrupt` on a checksum mismatch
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
 * Copies or decompresses a value block out of its frame. Returns undefined if it is corrupt.
 * @param scratch the output buffer; by default a new one is allocated
 * @throws CodedError if the block's codec is unavailable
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

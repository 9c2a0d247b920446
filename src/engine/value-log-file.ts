/**
 * The reader of value log files, which hold the separated values: flushed WAL files, and files of compressed
 * blocks.
 */

import { crc32 } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';
import { Slab } from '../base/slab.ts';
import type { DiskFile, FileRange } from '../ports/disk.ts';
import { type Cache, cacheBaseOfFile } from './cache.ts';
import { readFrame, saltOf } from './frame.ts';
import type { ValueLogFileInfo } from './manifest.ts';
import { ScratchBlock } from './scratch-block.ts';
import type { ValuePointer } from './sstable-row.ts';

/** Compresses value blocks. The output must identify its own codec. */
export interface Compression {
  compress(bytes: Uint8Array): Uint8Array;
  /**
   * @param length the uncompressed length
   * @param into the output buffer; longer than `length`
   * @returns the filled part of `into`
   * @throws if the input is corrupt
   */
  decompress(compressed: Uint8Array, length: number, into: Uint8Array): Uint8Array;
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
const compressed = new ScratchBlock();
const slab = new Slab();

export class ValueLogFile {
  readonly info: ValueLogFileInfo;
  readonly file: DiskFile;
  readonly salt: number;
  readonly #cacheBase: number;

  constructor(
    info: ValueLogFileInfo,
    file: DiskFile,
    store: number,
    cacheBase: number = info.isWal ? 0 : cacheBaseOfFile(),
  ) {
    this.info = info;
    this.file = file;
    this.salt = saltOf(store, info.number);
    this.#cacheBase = cacheBase;
  }

  /** Returns a handle to the same open file with updated accounting. */
  with(store: number, info: ValueLogFileInfo): ValueLogFile {
    return new ValueLogFile(info, this.file, store, this.#cacheBase);
  }

  /**
   * The estimated disk bytes that garbage collection would free. The live bytes may exceed the file's size, because a
   * reference and its source both count while both are live.
   */
  get deadBytes(): number {
    const { bytes, liveBytes, rowBytes } = this.info;
    return bytes * Math.max(0, 1 - liveBytes / Math.max(1, rowBytes));
  }

  /**
   * Reads a value. If a buffer is given, the result is valid until that is reused.
   * @param into a buffer for a raw value, at least `length` bytes
   * @param scratch a buffer for a raw value, or for a block instead of the block cache
   * @throws CodedError `corrupt` on a checksum mismatch
   */
  read(
    { at, check, frameBytes }: ValuePointer,
    length: number,
    host: ValueHost,
    { into, scratch }: { readonly into?: Uint8Array; readonly scratch?: ScratchBlock | undefined } = {},
  ): Uint8Array {
    if (frameBytes > 0) {
      const block = this.#block(at, frameBytes, host, scratch);
      if (check + length > block.length) throw this.#corruptionError(at);
      return new Uint8Array(block.buffer, block.byteOffset + check, length);
    }
    host.fileReads++;
    const value = (into ?? scratch?.allocate(length))?.subarray(0, length) ?? slab.take(length);
    if (this.file.read(at, value) !== length || crc32(value) !== check) throw this.#corruptionError(at);
    return value;
  }

  /** Returns the range that `read` would read from the file, if any. */
  uncachedRangeOf({ at, frameBytes }: ValuePointer, length: number, host: ValueHost): FileRange | undefined {
    if (frameBytes > 0 && host.blocks.get(this.#cacheBase + at / 8) !== undefined) return undefined;
    return { file: this.file, at, bytes: frameBytes > 0 ? frameBytes : length };
  }

  #block(at: number, bytes: number, host: ValueHost, scratch: ScratchBlock | undefined): Uint8Array {
    const { blocks, compression } = host;
    const cacheKey = this.#cacheBase + at / 8;
    const cached = blocks.get(cacheKey);
    if (cached !== undefined) return cached;
    if (scratch?.cacheKey === cacheKey) return scratch.block;
    host.fileReads++;
    const frame = readFrame(this.file, at, bytes, this.salt, compressed.allocate(bytes));
    if (frame === undefined) throw this.#corruptionError(at);
    const block = decodeValueBlock(frame, compression, scratch);
    if (block === undefined) throw this.#corruptionError(at);
    if (scratch === undefined) blocks.put(cacheKey, block, block.length);
    else scratch.hold(cacheKey, block);
    return block;
  }

  #corruptionError(at: number): CodedError {
    const { number } = this.info;
    return new CodedError('corrupt', 'none', `a value in file ${number} is damaged, at byte ${at}`);
  }
}

/**
 * Copies or decompresses a value block out of its frame. Returns undefined if it is corrupt.
 * @param scratch the output buffer; by default a new one is allocated
 */
export function decodeValueBlock(
  { payload, number }: { payload: Uint8Array; number: number },
  compression: Compression,
  scratch?: ScratchBlock,
): Uint8Array | undefined {
  const bytes = (number === 0 ? payload.length : number) + 1;
  const into = scratch?.allocate(bytes) ?? new Uint8Array(bytes);
  if (number === 0) {
    into.set(payload);
    return into.subarray(0, payload.length);
  }
  try {
    const block = compression.decompress(payload, number, into);
    return block.length === number ? block : undefined;
  } catch {
    return undefined;
  }
}

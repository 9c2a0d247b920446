/**
 * The SSTable reader. An SSTable is a sequence of checksummed data blocks of about 4 KiB, followed by an
 * index of each block's first key and a Bloom filter. Index and filter stay in memory (about 2 bytes per
 * row), and are rebuilt from the blocks if damaged. A damaged data block loses its rows: it is reported once,
 * and reads as empty afterwards.
 */

import { ByteReader, type ByteString, byteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Disk, DiskFile, FileRange } from '../ports/disk.ts';
import { buildFilter, mayContain } from './bloom-filter.ts';
import { type Cache, cacheBaseOfFile } from './cache.ts';
import { fileName } from './file-output.ts';
import { FRAME_KIND, FrameScanner, readFrame, saltOf } from './frame.ts';
import { SortedKeys } from './ordered-keys.ts';
import type { ReadAhead } from './read-ahead.ts';
import type { ScratchBlock } from './scratch-block.ts';
import { BLOCK_EMPTY, compareKey, rowCountOf, rowStart, rowsBelow, SSTableRow } from './sstable-row.ts';

/** An SSTable's entry in the manifest. */
export interface SSTableInfo {
  readonly number: number;
  readonly bytes: number;
  /** The offset of the index, which follows the data blocks. */
  readonly indexOffset: number;
}

/** A table number and a block offset. */
export type DamagedBlock = readonly [number, number];

/** The services that an SSTable needs from its store. */
export interface SSTableHost {
  readonly store: number;
  /** The block cache. */
  readonly blocks: Cache<number, Uint8Array>;
  /** The number of file reads for rows. */
  fileReads: number;
  /**
   * Called when a read hits a damaged block.
   * @param at the block's offset; undefined if it was skipped while rebuilding the index
   * @param isNew the damage was not known before
   */
  reportDamage(table: SSTable, at: number | undefined, isNew: boolean): void;
}

/** The first key, offset and size of each data block. */
export interface BlockIndex {
  readonly firstKeys: ByteString[];
  readonly offsets: number[];
  readonly bytes: number[];
}

export class SSTable {
  readonly info: SSTableInfo;
  readonly file: DiskFile;
  /** The offsets of damaged blocks. */
  readonly damaged: Set<number> = new Set();
  /** True if the index was rebuilt and damaged blocks were skipped. */
  hasGaps = false;
  readonly #host: SSTableHost;
  readonly #salt: number;
  readonly #blocks: BlockIndex;
  readonly #filter: Uint8Array;
  readonly #cacheBase = cacheBaseOfFile();
  readonly #firstKeys: SortedKeys;

  constructor(host: SSTableHost, info: SSTableInfo, file: DiskFile, blocks: BlockIndex, filter: Uint8Array) {
    this.info = info;
    this.file = file;
    this.#host = host;
    this.#salt = saltOf(host.store, info.number);
    this.#blocks = blocks;
    this.#firstKeys = new SortedKeys(blocks.firstKeys);
    this.#filter = filter;
  }

  /** Opens an existing SSTable. @throws CodedError if it cannot be opened or read at all */
  static open(disk: Disk, host: SSTableHost, info: SSTableInfo): SSTable {
    const file = disk.open(fileName('keys', info.number));
    const scanner = new FrameScanner(file, saltOf(host.store, info.number), info.indexOffset, info.bytes);
    const index = scanner.next();
    const blocks = index?.kind === FRAME_KIND.index ? decodeIndex(new ByteReader(index.payload)) : undefined;
    const last = blocks === undefined ? undefined : scanner.next();
    if (blocks !== undefined && last?.kind === FRAME_KIND.filter) {
      return new SSTable(host, info, file, blocks, last.payload.slice());
    }
    const found = rebuildIndex(file, host.store, info);
    const table = new SSTable(host, info, file, found.blocks, found.filter);
    if (found.isDamaged) table.reportDamage(undefined);
    return table;
  }

  get firstKey(): ByteString {
    return this.#blocks.firstKeys[0] ?? '';
  }

  firstKeyOf(block: number): ByteString {
    return this.#blocks.firstKeys[block]!;
  }

  /** Approximate memory use of index and filter. */
  get bytesMemory(): number {
    return this.#filter.length + this.#blocks.offsets.length * 80;
  }

  get blockCount(): number {
    return this.#blocks.offsets.length;
  }

  /** Returns false if the Bloom filter rules out the key with this hash. */
  mayContain(hash: number): boolean {
    return mayContain(this.#filter, hash);
  }

  /** Looks up a key. @param scratch see `block` */
  find(key: ByteString, hash: number, scratch?: ScratchBlock): SSTableRow | undefined {
    if (!mayContain(this.#filter, hash)) return undefined;
    const index = this.blockOf(key);
    const block = this.block(index, scratch);
    const count = rowCountOf(block);
    const at = rowsBelow(block, key);
    if (at === count) return undefined;
    const start = rowStart(block, count, at);
    return compareKey(block, start, key) === 0 ? new SSTableRow(block, start) : undefined;
  }

  /** Returns the range that `find` would read from the file, if any. */
  uncachedRangeOf(key: ByteString, hash: number): FileRange | undefined {
    if (!mayContain(this.#filter, hash)) return undefined;
    const index = this.blockOf(key);
    if (this.#host.blocks.get(this.#cacheBase + index) !== undefined) return undefined;
    return { file: this.file, at: this.#blocks.offsets[index]!, bytes: this.#blocks.bytes[index]! };
  }

  /**
   * Returns a data block, which is empty if damaged.
   * @param scratch a buffer to use instead of the block cache; the block is then valid until its next use
   */
  block(index: number, scratch?: ScratchBlock): Uint8Array {
    const at = this.#blocks.offsets[index]!;
    const cacheKey = this.#cacheBase + index;
    // Even if the block is still cached: the worker could not read its rows, so the accounting omits them.
    if (this.damaged.size > 0 && this.damaged.has(at)) return this.reportDamage(at);
    const cached = this.#host.blocks.get(cacheKey);
    if (cached !== undefined) return cached;
    if (scratch?.cacheKey === cacheKey) return scratch.block;
    this.#host.fileReads++;
    const bytes = this.#blocks.bytes[index]!;
    const into = scratch?.bypassesCache(cacheKey) === true ? scratch : undefined;
    const frame = readFrame(this.file, at, bytes, this.#salt, into?.allocate(bytes));
    if (frame?.kind !== FRAME_KIND.block) return this.reportDamage(at);
    if (into === undefined) this.#host.blocks.put(cacheKey, frame.payload, frame.payload.length);
    else into.hold(cacheKey, frame.payload);
    return frame.payload;
  }

  /** Like `block`, for a task that visits blocks in order. It bypasses the cache, and is valid until the next use of `reader`. */
  blockInOrder(index: number, reader: ReadAhead): Uint8Array {
    const at = this.#blocks.offsets[index]!;
    if (this.damaged.size > 0 && this.damaged.has(at)) return this.reportDamage(at);
    this.#host.fileReads++;
    const range = { file: this.file, at, bytes: this.#blocks.bytes[index]! };
    const frame = reader.frame(range, this.#salt, this.info.indexOffset);
    return frame?.kind === FRAME_KIND.block ? frame.payload : this.reportDamage(at);
  }

  /** Marks a block as damaged and notifies the host. Returns an empty block to use in its place. */
  reportDamage(at: number | undefined): Uint8Array {
    const isKnown = at === undefined ? this.hasGaps : this.damaged.has(at);
    if (at === undefined) this.hasGaps = true;
    else this.damaged.add(at);
    this.#host.reportDamage(this, at, !isKnown);
    return BLOCK_EMPTY;
  }

  /** Returns the index of the only block that can contain `key`. */
  blockOf(key: ByteString): number {
    return Math.max(0, this.#firstKeys.countUpTo(key) - 1);
  }
}

function decodeIndex(reader: ByteReader): BlockIndex {
  const blocks: BlockIndex = { firstKeys: [], offsets: [], bytes: [] };
  while (reader.remaining > 0) {
    blocks.offsets.push(reader.u32());
    blocks.bytes.push(reader.u32());
    const length = reader.u32();
    blocks.firstKeys.push(byteString(reader.raw(length)));
  }
  return blocks;
}

/** Rebuilds the index and the filter from the intact data blocks. */
function rebuildIndex(
  file: DiskFile,
  store: number,
  info: SSTableInfo,
): { blocks: BlockIndex; filter: Uint8Array; isDamaged: boolean } {
  const blocks: BlockIndex = { firstKeys: [], offsets: [], bytes: [] };
  const hashes: number[] = [];
  const scanner = new FrameScanner(file, saltOf(store, info.number), 0, info.indexOffset);
  for (let frame = scanner.next(); frame !== undefined; frame = scanner.next()) {
    const count = rowCountOf(frame.payload);
    for (let i = 0; i < count; i++) {
      const { key } = new SSTableRow(frame.payload, rowStart(frame.payload, count, i));
      if (i === 0) blocks.firstKeys.push(key);
      hashes.push(murmur3(key, store));
    }
    blocks.offsets.push(frame.at);
    blocks.bytes.push(frame.end - frame.at);
  }
  const isDamaged = scanner.gaps > 0 || scanner.end < info.indexOffset;
  return { blocks, filter: buildFilter(hashes), isDamaged };
}

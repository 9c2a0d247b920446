/**
 * The SSTable reader. An SSTable is a sequence of checksummed data blocks of about 4 KiB, followed by an
 * index of each block's first key and a Bloom filter. Index and filter stay in memory (about 2 bytes per
 * row), and are rebuilt from the blocks if damaged. A damaged data block loses its rows: it is reported once,
 * and reads as empty afterwards.
 */

import { ByteReader, type ByteString, byteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import { filterOf, mayHold } from './bloom-filter.ts';
import { type Cache, cacheBaseOfFile } from './cache.ts';
import { fileName } from './file-output.ts';
import { FRAME_KIND, FrameWalk, readFrame, saltOf } from './frame.ts';
import { countUpTo } from './ordered-keys.ts';
import type { PassingBlock } from './passing-block.ts';
import { BLOCK_EMPTY, compareKey, rowCountOf, rowStart, rowsBelow, TableRow } from './sstable-row.ts';

/** An SSTable's entry in the manifest. */
export interface TableInfo {
  readonly number: number;
  readonly bytes: number;
  /** The offset of the index, which follows the data blocks. */
  readonly indexAt: number;
}

/** A table number and a block offset. */
export type DamagedBlock = readonly [number, number];

/** The services that an SSTable needs from its store. */
export interface TableHost {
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
  damageMet(table: Table, at: number | undefined, isNews: boolean): void;
}

/** The first key, offset and size of each data block. */
export interface BlockIndex {
  readonly firsts: ByteString[];
  readonly ats: number[];
  readonly bytes: number[];
}

export class Table {
  readonly info: TableInfo;
  readonly file: DiskFile;
  /** The offsets of damaged blocks. */
  readonly damaged: Set<number> = new Set();
  /** True if the index was rebuilt and damaged blocks were skipped. */
  hasGaps = false;
  readonly #host: TableHost;
  readonly #salt: number;
  readonly #blocks: BlockIndex;
  readonly #filter: Uint8Array;
  readonly #cacheBase = cacheBaseOfFile();
  #blockLast = 0;

  constructor(host: TableHost, info: TableInfo, file: DiskFile, blocks: BlockIndex, filter: Uint8Array) {
    this.info = info;
    this.file = file;
    this.#host = host;
    this.#salt = saltOf(host.store, info.number);
    this.#blocks = blocks;
    this.#filter = filter;
  }

  /** Opens an existing SSTable. @throws CodedError if it cannot be opened or read at all */
  static open(disk: Disk, host: TableHost, info: TableInfo): Table {
    const file = disk.open(fileName('keys', info.number));
    const walk = new FrameWalk(file, saltOf(host.store, info.number), info.indexAt, info.bytes);
    const index = walk.next();
    const blocks = index?.kind === FRAME_KIND.index ? indexOf(new ByteReader(index.payload)) : undefined;
    const last = blocks === undefined ? undefined : walk.next();
    if (blocks !== undefined && last?.kind === FRAME_KIND.filter) {
      return new Table(host, info, file, blocks, last.payload.slice());
    }
    const found = indexAnew(file, host.store, info);
    const table = new Table(host, info, file, found.blocks, found.filter);
    if (found.isDamaged) table.damageMet(undefined);
    return table;
  }

  get first(): ByteString {
    return this.#blocks.firsts[0] ?? '';
  }

  /** Approximate memory use of index and filter. */
  get bytesMemory(): number {
    return this.#filter.length + this.#blocks.ats.length * 80;
  }

  get blockCount(): number {
    return this.#blocks.ats.length;
  }

  /** Looks up a key. @param scratch see `block` */
  find(key: ByteString, hash: number, passing?: PassingBlock): TableRow | undefined {
    if (!mayHold(this.#filter, hash)) return undefined;
    const index = this.blockOf(key);
    const block = this.block(index, passing);
    const count = rowCountOf(block);
    const at = rowsBelow(block, key);
    if (at === count) return undefined;
    const start = rowStart(block, count, at);
    return compareKey(block, start, key) === 0 ? new TableRow(block, start) : undefined;
  }

  /**
   * Returns a data block, which is empty if damaged.
   * @param scratch a buffer to use instead of the block cache; the block is then valid until its next use
   */
  block(index: number, passing?: PassingBlock): Uint8Array {
    const at = this.#blocks.ats[index]!;
    const name = this.#cacheBase + index;
    // Even if the block is still cached: the worker could not read its rows, so the accounting omits them.
    if (this.damaged.has(at)) return this.damageMet(at);
    const kept = this.#host.blocks.get(name);
    if (kept !== undefined) return kept;
    if (passing?.name === name) return passing.block;
    this.#host.fileReads++;
    const bytes = this.#blocks.bytes[index]!;
    const into = passing?.takes(name) === true ? passing : undefined;
    const frame = readFrame(this.file, at, bytes, this.#salt, into?.memory(bytes));
    if (frame?.kind !== FRAME_KIND.block) return this.damageMet(at);
    if (into === undefined) this.#host.blocks.put(name, frame.payload, frame.payload.length);
    else into.hold(name, frame.payload);
    return frame.payload;
  }

  /** Marks a block as damaged and notifies the host. Returns an empty block to use in its place. */
  damageMet(at: number | undefined): Uint8Array {
    const isKnown = at === undefined ? this.hasGaps : this.damaged.has(at);
    if (at === undefined) this.hasGaps = true;
    else this.damaged.add(at);
    this.#host.damageMet(this, at, !isKnown);
    return BLOCK_EMPTY;
  }

  /** Returns the index of the only block that can contain `key`. */
  blockOf(key: ByteString): number {
    const { firsts } = this.#blocks;
    // Jobs look up keys in order, so try the previous block first.
    const last = this.#blockLast;
    const next = firsts[last + 1];
    if (firsts[last]! <= key && (next === undefined || key < next)) return last;
    this.#blockLast = Math.max(0, countUpTo(firsts, key) - 1);
    return this.#blockLast;
  }
}

function indexOf(reader: ByteReader): BlockIndex {
  const blocks: BlockIndex = { firsts: [], ats: [], bytes: [] };
  while (reader.remaining > 0) {
    blocks.ats.push(reader.u32());
    blocks.bytes.push(reader.u32());
    const length = reader.u32();
    blocks.firsts.push(byteString(reader.raw(length)));
  }
  return blocks;
}

/** Rebuilds the index and the filter from the intact data blocks. */
function indexAnew(
  file: DiskFile,
  store: number,
  info: TableInfo,
): { blocks: BlockIndex; filter: Uint8Array; isDamaged: boolean } {
  const blocks: BlockIndex = { firsts: [], ats: [], bytes: [] };
  const hashes: number[] = [];
  const walk = new FrameWalk(file, saltOf(store, info.number), 0, info.indexAt);
  for (let frame = walk.next(); frame !== undefined; frame = walk.next()) {
    const count = rowCountOf(frame.payload);
    for (let i = 0; i < count; i++) {
      const { key } = new TableRow(frame.payload, rowStart(frame.payload, count, i));
      if (i === 0) blocks.firsts.push(key);
      hashes.push(murmur3(key, store));
    }
    blocks.ats.push(frame.at);
    blocks.bytes.push(frame.end - frame.at);
  }
  const isDamaged = walk.gaps > 0 || walk.end < info.indexAt;
  return { blocks, filter: filterOf(hashes), isDamaged };
}

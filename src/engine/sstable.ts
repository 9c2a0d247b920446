/**
 * Key tables: rows in key order, in blocks of some 4 KiB, each with a checksum; behind them an index with the first key of each
 * block, and a Bloom filter. Index and filter are held in memory, some 2 bytes a row. If they are damaged they are made anew from
 * the blocks. A damaged block costs the rows in it: it is reported once, and is empty from then on.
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

/** A table as the manifest knows it. */
export interface TableInfo {
  readonly number: number;
  readonly bytes: number;
  /** Where the blocks end and the index begins. */
  readonly indexAt: number;
}

/** The number of a table, and the place of a block in it. */
export type DamagedBlock = readonly [number, number];

/** What tables need of the store they belong to. */
export interface TableHost {
  readonly store: number;
  /** Blocks read lately, by table and place. */
  readonly blocks: Cache<number, Uint8Array>;
  /** Reads of files for rows. */
  fileReads: number;
  /**
   * Somebody looked for rows in a damaged block.
   * @param at its place; undefined if it was missed when the index was made anew
   * @param isNews it is found to be damaged only now
   */
  damageMet(table: Table, at: number | undefined, isNews: boolean): void;
}

/** The blocks of a table: the first key of each, where it lies, how long it is. */
export interface BlockIndex {
  readonly firsts: ByteString[];
  readonly ats: number[];
  readonly bytes: number[];
}

export class Table {
  readonly info: TableInfo;
  readonly file: DiskFile;
  /** Places of the blocks that are damaged. */
  readonly damaged: Set<number> = new Set();
  /** Its index was made anew, and blocks were missed. */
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

  /** Opens a table that is there. @throws CodedError if it cannot be opened or read at all */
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

  /** Bytes in memory. */
  get bytesMemory(): number {
    return this.#filter.length + this.#blocks.ats.length * 80;
  }

  get blockCount(): number {
    return this.#blocks.ats.length;
  }

  /** @param passing see `block` */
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
   * The rows of a block; none if it is damaged.
   * @param passing where it goes instead of the cache if somebody passes through many blocks; it is good until the next one
   */
  block(index: number, passing?: PassingBlock): Uint8Array {
    const at = this.#blocks.ats[index]!;
    const name = this.#cacheBase + index;
    // Also if it is still in memory: the worker did not see its rows, and the accounts are made without them.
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

  /** Notes that a block is damaged, and tells the host; see `TableHost`. @returns what is left of it */
  damageMet(at: number | undefined): Uint8Array {
    const isKnown = at === undefined ? this.hasGaps : this.damaged.has(at);
    if (at === undefined) this.hasGaps = true;
    else this.damaged.add(at);
    this.#host.damageMet(this, at, !isKnown);
    return BLOCK_EMPTY;
  }

  /** The block in which `key` is, if it is here. */
  blockOf(key: ByteString): number {
    const { firsts } = this.#blocks;
    // Jobs ask in the order of the keys.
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

/** Index and filter from the blocks themselves. Those that are damaged are not in it. */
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

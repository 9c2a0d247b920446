/**
 * A sorted run: SSTables with disjoint key ranges, in order. During a compaction, keys below `from` have
 * already moved to the output run and are ignored here.
 */

import { assert } from '../base/assert.ts';
import type { ByteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Cursor } from './cursor.ts';
import type { RunInfo } from './manifest.ts';
import { SortedKeys } from './ordered-keys.ts';
import { ReadAhead } from './read-ahead.ts';
import type { ScratchBlock } from './scratch-block.ts';
import type { SSTable } from './sstable.ts';
import { BLOCK_EMPTY, compareKey, rowCountOf, rowStart, rowsBelow, SSTableRow } from './sstable-row.ts';

export class SortedRun {
  readonly tables: readonly SSTable[];
  readonly from: ByteString;
  readonly #firstKeys: SortedKeys;

  constructor(tables: readonly SSTable[], from: ByteString = '') {
    this.tables = tables;
    this.from = from;
    this.#firstKeys = new SortedKeys(tables.map((table) => table.firstKey));
  }

  get bytes(): number {
    return this.tables.reduce((sum, { info }) => sum + info.bytes, 0);
  }

  get info(): RunInfo {
    return { from: this.from, tables: this.tables.map(({ info }) => info) };
  }

  find(key: ByteString, hash: number, scratch?: ScratchBlock): SSTableRow | undefined {
    return this.tableWith(key)?.find(key, hash, scratch);
  }

  /** Returns the only table that can contain the key, if any. */
  tableWith(key: ByteString): SSTable | undefined {
    return key < this.from ? undefined : this.tables[this.#firstKeys.countUpTo(key) - 1];
  }

  /** Returns this run restricted to keys from `from` on, without the tables that end earlier. */
  after(from: ByteString): SortedRun {
    return new SortedRun(this.tables.slice(this.tableOf(from)), from);
  }

  tableOf(key: ByteString): number {
    return Math.max(0, this.#firstKeys.countUpTo(key) - 1);
  }

  /**
   * Returns a cursor at the first key at or above `from`.
   * @param bypassCache do not cache blocks; a row is then valid only until the cursor advances
   */
  cursor(from: ByteString, bypassCache = false): RunCursor {
    return new RunCursor(this, from, bypassCache);
  }
}

/**
 * Returns a function that finds the newest row of a key. The keys must come in order. A row is valid until the next lookup.
 * @param runs newest first
 */
export function sequentialFinder(
  runs: readonly SortedRun[],
  store: number,
): (key: ByteString) => SSTableRow | undefined {
  const finders = runs.map((run) => new RunFinder(run));
  let previous = '';
  return (key) => {
    assert(key >= previous, 'a sequential finder gets its keys in order');
    previous = key;
    let hash: number | undefined;
    for (let i = 0; i < finders.length; i++) {
      const finder = finders[i]!;
      if (!finder.advanceInBlock(key)) {
        hash ??= murmur3(key, store);
        finder.seek(key, hash);
      }
      if (finder.isFound) return finder.row;
    }
    return undefined;
  };
}

/**
 * A position in a run, which only advances. Consecutive keys of a flush mostly fall into the same block, and are then
 * found without the Bloom filter and the index.
 */
class RunFinder {
  /** True if the position is at the last key that was sought. */
  isFound = false;
  readonly #run: SortedRun;
  readonly #reader: ReadAhead = new ReadAhead();
  #table: SSTable | undefined = undefined;
  #block = -1;
  #rows: Uint8Array = BLOCK_EMPTY;
  #count = 0;
  #at = 0;

  constructor(run: SortedRun) {
    this.#run = run;
  }

  get row(): SSTableRow {
    return new SSTableRow(this.#rows, rowStart(this.#rows, this.#count, this.#at));
  }

  /** Moves to the first row at or above the key. Returns false if the current block has none. */
  advanceInBlock(key: ByteString): boolean {
    const rows = this.#rows;
    for (; this.#at < this.#count; this.#at++) {
      const order = compareKey(rows, rowStart(rows, this.#count, this.#at), key);
      if (order < 0) continue;
      this.isFound = order === 0;
      return true;
    }
    this.isFound = false;
    return false;
  }

  /** Moves to a key that is above all rows of the current block, unless the Bloom filter rules it out. */
  seek(key: ByteString, hash: number): void {
    const table = this.#run.tableWith(key);
    if (table === undefined || !table.mayContain(hash)) return;
    const block = table.blockOf(key);
    if (table === this.#table && block === this.#block) return;
    this.#table = table;
    this.#block = block;
    this.#rows = table.blockInOrder(block, this.#reader);
    this.#count = rowCountOf(this.#rows);
    this.#at = rowsBelow(this.#rows, key);
    this.advanceInBlock(key);
  }
}

export class RunCursor implements Cursor {
  key: ByteString | undefined;
  #row: SSTableRow | undefined;
  readonly #run: SortedRun;
  readonly #reader: ReadAhead | undefined;
  #table: number;
  #block: number;
  #rows: Uint8Array = BLOCK_EMPTY;
  #count = 0;
  #at = 0;

  constructor(run: SortedRun, from: ByteString, bypassCache: boolean) {
    this.#run = run;
    this.#reader = bypassCache ? new ReadAhead() : undefined;
    const start = from < run.from ? run.from : from;
    this.#table = run.tableOf(start);
    this.#block = run.tables[this.#table]?.blockOf(start) ?? 0;
    this.#load();
    this.#at = rowsBelow(this.#rows, start);
    this.#settle();
  }

  /** The current row. */
  get row(): SSTableRow {
    return this.#row!;
  }

  next(): void {
    this.#at++;
    this.#settle();
  }

  #load(): void {
    const table = this.#run.tables[this.#table];
    if (table === undefined) this.#rows = BLOCK_EMPTY;
    else if (this.#reader === undefined) this.#rows = table.block(this.#block);
    else this.#rows = table.blockInOrder(this.#block, this.#reader);
    this.#count = rowCountOf(this.#rows);
  }

  #settle(): void {
    while (this.#at >= this.#count) {
      if (!this.#nextBlock()) {
        this.key = undefined;
        return;
      }
      this.#at = 0;
    }
    this.#row = new SSTableRow(this.#rows, rowStart(this.#rows, this.#count, this.#at));
    const { key } = this.#row;
    this.key = key < this.#run.from ? undefined : key;
  }

  /** Moves to the next block. Returns false at the end of the run. */
  #nextBlock(): boolean {
    const { tables } = this.#run;
    if (++this.#block >= (tables[this.#table]?.blockCount ?? 0)) {
      this.#block = 0;
      this.#table++;
    }
    if (tables[this.#table] === undefined) return false;
    this.#load();
    return true;
  }
}

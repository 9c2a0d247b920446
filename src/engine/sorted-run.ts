/**
 * A sorted run: SSTables with disjoint key ranges, in order. During a compaction, keys below `from` have
 * already moved to the output run and are ignored here.
 */

import type { ByteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Cursor } from './cursor.ts';
import type { RunInfo } from './manifest.ts';
import { SortedKeys } from './ordered-keys.ts';
import { ScratchBlock } from './scratch-block.ts';
import type { SSTable } from './sstable.ts';
import { BLOCK_EMPTY, rowCountOf, rowStart, rowsBelow, SSTableRow } from './sstable-row.ts';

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
 * Returns a function that finds the newest row of a key, optimized for lookups in key order. A row is valid
 * until the next lookup.
 * @param runs newest first
 */
export function sequentialFinder(
  runs: readonly SortedRun[],
  store: number,
): (key: ByteString) => SSTableRow | undefined {
  const blocks = runs.map(() => new ScratchBlock());
  return (key) => {
    const hash = murmur3(key, store);
    for (let i = 0; i < runs.length; i++) {
      const row = runs[i]!.find(key, hash, blocks[i]);
      if (row !== undefined) return row;
    }
    return undefined;
  };
}

export class RunCursor implements Cursor {
  key: ByteString | undefined;
  #row: SSTableRow | undefined;
  readonly #run: SortedRun;
  readonly #scratch: ScratchBlock | undefined;
  #table: number;
  #block: number;
  #rows: Uint8Array = BLOCK_EMPTY;
  #count = 0;
  #at = 0;

  constructor(run: SortedRun, from: ByteString, bypassCache: boolean) {
    this.#run = run;
    this.#scratch = bypassCache ? new ScratchBlock() : undefined;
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
    this.#rows = this.#run.tables[this.#table]?.block(this.#block, this.#scratch) ?? BLOCK_EMPTY;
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

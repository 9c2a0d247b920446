/**
 * A sorted run: SSTables with disjoint key ranges, in order. During a compaction, keys below `from` have
 * already moved to the output run and are ignored here.
 */

import type { ByteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Cursor, Direction } from './cursor.ts';
import type { RunInfo } from './manifest.ts';
import { countUpTo } from './ordered-keys.ts';
import { PassingBlock } from './passing-block.ts';
import type { Table } from './sstable.ts';
import { BLOCK_EMPTY, rowCountOf, rowStart, rowsBelow, TableRow } from './sstable-row.ts';

export class Run {
  readonly tables: readonly Table[];
  readonly from: ByteString;
  readonly #firsts: readonly ByteString[];

  constructor(tables: readonly Table[], from: ByteString = '') {
    this.tables = tables;
    this.from = from;
    this.#firsts = tables.map((table) => table.first);
  }

  get bytes(): number {
    return this.tables.reduce((sum, { info }) => sum + info.bytes, 0);
  }

  get info(): RunInfo {
    return { from: this.from, tables: this.tables.map(({ info }) => info) };
  }

  find(key: ByteString, hash: number, passing?: PassingBlock): TableRow | undefined {
    if (key < this.from) return undefined;
    return this.tables[countUpTo(this.#firsts, key) - 1]?.find(key, hash, passing);
  }

  /** Returns this run restricted to keys from `from` on, without the tables that end earlier. */
  after(from: ByteString): Run {
    return new Run(this.tables.slice(this.tableOf(from)), from);
  }

  tableOf(key: ByteString): number {
    return Math.max(0, countUpTo(this.#firsts, key) - 1);
  }

  /**
   * Returns a cursor at the first key at or above `from`, or going `backward`, at the last key below it.
   * @param bypassCache do not cache blocks; a row is then valid only until the cursor advances
   */
  cursor(from: ByteString, direction: Direction, isPassing = false): RunCursor {
    return new RunCursor(this, from, direction, isPassing);
  }
}

/**
 * Returns a function that finds the newest row of a key, optimized for lookups in key order. A row is valid
 * until the next lookup.
 * @param runs newest first
 */
export function finderOf(runs: readonly Run[], store: number): (key: ByteString) => TableRow | undefined {
  const blocks = runs.map(() => new PassingBlock());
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
  #row: TableRow | undefined;
  readonly #run: Run;
  readonly #isForward: boolean;
  readonly #passing: PassingBlock | undefined;
  #table: number;
  #block: number;
  #rows: Uint8Array = BLOCK_EMPTY;
  #count = 0;
  #at = 0;

  constructor(run: Run, from: ByteString, direction: Direction, isPassing: boolean) {
    this.#run = run;
    this.#isForward = direction === 'forward';
    this.#passing = isPassing ? new PassingBlock() : undefined;
    const start = this.#isForward && from < run.from ? run.from : from;
    this.#table = run.tableOf(start);
    this.#block = run.tables[this.#table]?.blockOf(start) ?? 0;
    this.#load();
    const below = rowsBelow(this.#rows, start);
    this.#at = this.#isForward ? below : below - 1;
    this.#settle();
  }

  /** The current row. */
  get row(): TableRow {
    return this.#row!;
  }

  next(): void {
    this.#at += this.#isForward ? 1 : -1;
    this.#settle();
  }

  #load(): void {
    this.#rows = this.#run.tables[this.#table]?.block(this.#block, this.#passing) ?? BLOCK_EMPTY;
    this.#count = rowCountOf(this.#rows);
  }

  #settle(): void {
    while (this.#at < 0 || this.#at >= this.#count) {
      if (!this.#nextBlock()) {
        this.key = undefined;
        return;
      }
      this.#at = this.#isForward ? 0 : this.#count - 1;
    }
    this.#row = new TableRow(this.#rows, rowStart(this.#rows, this.#count, this.#at));
    const { key } = this.#row;
    this.key = key < this.#run.from ? undefined : key;
  }

  /** Moves to the next block. Returns false at the end of the run. */
  #nextBlock(): boolean {
    const { tables } = this.#run;
    if (this.#isForward) {
      if (++this.#block >= (tables[this.#table]?.blockCount ?? 0)) {
        this.#block = 0;
        this.#table++;
      }
    } else if (--this.#block < 0) {
      this.#table--;
      this.#block = (tables[this.#table]?.blockCount ?? 0) - 1;
    }
    if (tables[this.#table] === undefined || this.#block < 0) return false;
    this.#load();
    return true;
  }
}

/**
 * The table cache: the SSTables that a thread has open. SSTables are immutable, so each thread reads an index
 * and a filter once, on first use.
 */

import type { ByteString } from '../base/bytes.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import type { RunInfo } from './manifest.ts';
import { SortedRun } from './sorted-run.ts';
import { type DamagedBlock, SSTable, type SSTableHost, type SSTableInfo } from './sstable.ts';
import { READ_COST, type Task } from './task.ts';

export class TableCache {
  readonly #disk: Disk;
  readonly #host: SSTableHost;
  readonly #close: (file: DiskFile) => void;
  readonly #tables = new Map<number, SSTable>();
  /** Includes blocks of tables that are not open yet. */
  #damaged: readonly DamagedBlock[] = [];

  constructor(disk: Disk, host: SSTableHost, close = (file: DiskFile): void => file.close()) {
    this.#disk = disk;
    this.#host = host;
    this.#close = close;
  }

  /** Returns a table, opening it if needed. @throws CodedError if it cannot be opened */
  get(info: SSTableInfo): SSTable {
    let table = this.#tables.get(info.number);
    if (table === undefined) {
      table = SSTable.open(this.#disk, this.#host, info);
      for (const [number, at] of this.#damaged) if (number === info.number) table.damaged.add(at);
      this.#tables.set(info.number, table);
    }
    return table;
  }

  /** Opens the tables of the given runs, one per task step. */
  *open(runs: readonly RunInfo[]): Task<SortedRun[]> {
    for (const info of runs.flatMap(({ tables }) => tables)) {
      if (!this.#tables.has(info.number)) yield READ_COST + this.get(info).blockCount;
    }
    return runs.map(({ from, tables }) =>
      runOf(
        tables.map((info) => this.get(info)),
        from,
      ),
    );
  }

  /** Marks blocks as known to be damaged, so that reading them reports no new loss. */
  markDamaged(blocks: readonly DamagedBlock[]): void {
    this.#damaged = blocks;
    for (const [number, at] of blocks) this.#tables.get(number)?.damaged.add(at);
  }

  /** Records damage that another thread found; see `SSTableHost`. */
  reportDamage(table: number, at: number | undefined): void {
    this.#tables.get(table)?.reportDamage(at);
  }

  /** Returns the known damaged blocks of the given runs. */
  damagedIn(runs: readonly RunInfo[]): DamagedBlock[] {
    return runs
      .flatMap(({ tables }) => tables)
      .flatMap(({ number }) =>
        [...(this.#tables.get(number)?.damaged ?? [])].map((at) => [number, at] as const),
      );
  }

  /** Closes all tables outside the given runs. A deleted file's space is not freed while it is open. */
  retainOnly(runs: readonly RunInfo[]): void {
    const retained = new Set(runs.flatMap(({ tables }) => tables.map(({ number }) => number)));
    for (const [number, { file }] of this.#tables) {
      if (retained.has(number)) continue;
      this.#tables.delete(number);
      this.#close(file);
    }
  }
}

/** Builds a run, omitting tables that have no intact block and hence no key range. */
export function runOf(tables: readonly SSTable[], from: ByteString): SortedRun {
  return new SortedRun(
    tables.filter((table) => table.blockCount > 0),
    from,
  );
}

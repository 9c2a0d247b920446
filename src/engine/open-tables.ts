/** The key tables that a thread has open. A table never changes, so each thread reads its index and its filter once, when it first needs them. */

import type { ByteString } from '../base/bytes.ts';
import type { Disk } from '../ports/disk.ts';
import { type Job, READ_COST } from './job.ts';
import type { RunInfo } from './manifest.ts';
import { Run } from './run.ts';
import { type DamagedBlock, Table, type TableHost, type TableInfo } from './sstable.ts';

export class OpenTables {
  readonly #disk: Disk;
  readonly #host: TableHost;
  readonly #tables = new Map<number, Table>();
  /** Also of tables that are not open yet. */
  #damaged: readonly DamagedBlock[] = [];

  constructor(disk: Disk, host: TableHost) {
    this.#disk = disk;
    this.#host = host;
  }

  /** @throws CodedError if it cannot be opened */
  get(info: TableInfo): Table {
    let table = this.#tables.get(info.number);
    if (table === undefined) {
      table = Table.open(this.#disk, this.#host, info);
      for (const [number, at] of this.#damaged) if (number === info.number) table.damaged.add(at);
      this.#tables.set(info.number, table);
    }
    return table;
  }

  /** Opens what is not open yet of some runs, a table in each piece of work. */
  *open(runs: readonly RunInfo[]): Job<Run[]> {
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

  /** These blocks are known to be damaged: it is no news when they are met. */
  markDamaged(blocks: readonly DamagedBlock[]): void {
    this.#damaged = blocks;
    for (const [number, at] of blocks) this.#tables.get(number)?.damaged.add(at);
  }

  /** Another thread met damage; see `TableHost`. */
  damageMet(table: number, at: number | undefined): void {
    this.#tables.get(table)?.damageMet(at);
  }

  /** The blocks of some runs that are known to be damaged. */
  damagedIn(runs: readonly RunInfo[]): DamagedBlock[] {
    return runs
      .flatMap(({ tables }) => tables)
      .flatMap(({ number }) =>
        [...(this.#tables.get(number)?.damaged ?? [])].map((at) => [number, at] as const),
      );
  }

  /** Closes all tables but those of these runs: the space of a file that is removed is not free while it is open. */
  keepOnly(runs: readonly RunInfo[]): void {
    const kept = new Set(runs.flatMap(({ tables }) => tables.map(({ number }) => number)));
    for (const [number, { file }] of this.#tables) {
      if (kept.has(number)) continue;
      this.#tables.delete(number);
      file.close();
    }
  }
}

/** A table whose blocks are all damaged has no place among the others. */
export function runOf(tables: readonly Table[], from: ByteString): Run {
  return new Run(
    tables.filter((table) => table.blockCount > 0),
    from,
  );
}

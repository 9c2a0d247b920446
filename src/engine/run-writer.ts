/** Writes a run: rows in key order, to as many key tables as it takes. */

import type { ByteString } from '../base/bytes.ts';
import type { FileMaker } from './file-output.ts';
import type { Job } from './job.ts';
import type { TableInfo } from './sstable.ts';
import type { ValuePlace } from './sstable-row.ts';
import { TableWriter } from './sstable-writer.ts';

export class RunWriter {
  readonly #files: FileMaker;
  readonly #tableBytes: number;
  readonly #tables: TableInfo[] = [];
  #writer: TableWriter | undefined;

  /** @param tableBytes a table that is longer is followed by a new one */
  constructor(files: FileMaker, tableBytes: number) {
    this.#files = files;
    this.#tableBytes = tableBytes;
  }

  /** Adds a row; see `writeRow`. @returns the bytes it takes */
  add(
    key: ByteString,
    value: Uint8Array | undefined,
    place: ValuePlace | undefined,
    counted: number,
  ): number {
    this.#writer ??= new TableWriter(this.#files);
    return this.#writer.add(key, value, place, counted);
  }

  /** Hands to the disk what has gathered. */
  *drain(): Job {
    if (this.#writer === undefined) return;
    yield* this.#writer.drain();
    if (this.#writer.bytes >= this.#tableBytes) yield* this.#endTable();
  }

  /** Ends the run, and makes the content of its tables durable. */
  *finish(): Job<readonly TableInfo[]> {
    yield* this.#endTable();
    return this.#tables;
  }

  *#endTable(): Job {
    if (this.#writer !== undefined) this.#tables.push(yield* this.#writer.finish());
    this.#writer = undefined;
  }
}

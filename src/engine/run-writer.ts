/** Writes a sorted run, splitting it into SSTables. */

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

  /** @param tableBytes the target size of an SSTable */
  constructor(files: FileMaker, tableBytes: number) {
    this.#files = files;
    this.#tableBytes = tableBytes;
  }

  /** Adds a row, and returns its encoded size. See `writeRow`. */
  add(
    key: ByteString,
    value: Uint8Array | undefined,
    place: ValuePlace | undefined,
    counted: number,
  ): number {
    this.#writer ??= new TableWriter(this.#files);
    return this.#writer.add(key, value, place, counted);
  }

  /** Writes out buffered data, and ends the SSTable if it is full. */
  *drain(): Job {
    if (this.#writer === undefined) return;
    yield* this.#writer.drain();
    if (this.#writer.bytes >= this.#tableBytes) yield* this.#endTable();
  }

  /** Completes the run and fsyncs its SSTables. */
  *finish(): Job<readonly TableInfo[]> {
    yield* this.#endTable();
    return this.#tables;
  }

  *#endTable(): Job {
    if (this.#writer !== undefined) this.#tables.push(yield* this.#writer.finish());
    this.#writer = undefined;
  }
}

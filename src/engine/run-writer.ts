/** Writes a sorted run, splitting it into SSTables. */

import type { ByteString } from '../base/bytes.ts';
import type { OutputFiles } from './file-output.ts';
import type { SSTableInfo } from './sstable.ts';
import type { ValuePointer } from './sstable-row.ts';
import { SSTableWriter } from './sstable-writer.ts';
import type { Task } from './task.ts';

export class RunWriter {
  readonly #files: OutputFiles;
  readonly #tableBytes: number;
  readonly #tables: SSTableInfo[] = [];
  #writer: SSTableWriter | undefined;

  /** @param tableBytes the target size of an SSTable */
  constructor(files: OutputFiles, tableBytes: number) {
    this.#files = files;
    this.#tableBytes = tableBytes;
  }

  /** Adds a row, and returns its encoded size. See `writeRow`. */
  add(
    key: ByteString,
    value: Uint8Array | undefined,
    pointer: ValuePointer | undefined,
    counted: number,
  ): number {
    this.#writer ??= new SSTableWriter(this.#files);
    return this.#writer.add(key, value, pointer, counted);
  }

  /** Writes out buffered data, and ends the SSTable if it is full. */
  *drain(): Task {
    if (this.#writer === undefined) return;
    yield* this.#writer.drain();
    if (this.#writer.bytes >= this.#tableBytes) yield* this.#endTable();
  }

  /** Completes the run and fsyncs its SSTables. */
  *finish(): Task<readonly SSTableInfo[]> {
    yield* this.#endTable();
    return this.#tables;
  }

  *#endTable(): Task {
    if (this.#writer !== undefined) this.#tables.push(yield* this.#writer.finish());
    this.#writer = undefined;
  }
}

/**
 * Writes sorted rows: large values to a value log file of blocks (`cold-N`), and keys to SSTables.
 */

import { type ByteString, ByteWriter } from '../base/bytes.ts';
import { FileOutput, type OutputFiles } from './file-output.ts';
import { FRAME_KIND } from './frame.ts';
import type { LiveAccounting } from './live-accounting.ts';
import type { ValueLogFileInfo } from './manifest.ts';
import { RunWriter } from './run-writer.ts';
import type { SSTableInfo } from './sstable.ts';
import type { ValuePointer } from './sstable-row.ts';
import type { Task } from './task.ts';
import type { Compression } from './value-log-file.ts';
import { INLINE_VALUE_BYTES_MAX, WAL_ROW_HEADER_BYTES, walRowBytes, writeWalRow } from './wal-format.ts';

const blockBytes = 16 * 1024;

export interface SortedRow {
  readonly key: ByteString;
  /** Undefined for a deletion. A large value is copied. */
  readonly value: Uint8Array | undefined;
  readonly counted: number;
}

/** A row whose value block has not been written yet. */
interface BufferedRow extends SortedRow {
  /** The value's offset in the block, or -1 if it is inlined. */
  readonly at: number;
}

export interface WrittenFiles {
  readonly tables: readonly SSTableInfo[];
  /** Empty if all values were inlined. */
  readonly valueLogFiles: readonly ValueLogFileInfo[];
}

export class ValueLogWriter {
  readonly #files: OutputFiles;
  readonly #compression: Compression | undefined;
  readonly #accounting: LiveAccounting;
  readonly #rows: RunWriter;
  #values: FileOutput | undefined;
  readonly #block = new ByteWriter(2 * blockBytes);
  #buffered: BufferedRow[] = [];
  #bufferedBytes = 0;
  /** Key and value bytes of the rows stored in the value log file. */
  #rowBytes = 0;

  /** @param compression undefined for values that will soon be overwritten */
  constructor(
    files: OutputFiles,
    compression: Compression | undefined,
    accounting: LiveAccounting,
    tableBytes: number,
  ) {
    this.#files = files;
    this.#compression = compression;
    this.#accounting = accounting;
    this.#rows = new RunWriter(files, tableBytes);
  }

  *add(row: SortedRow): Task {
    const { key, value, counted } = row;
    const bytes = walRowBytes(row);
    this.#bufferedBytes += bytes;
    if (value !== undefined && value.length > INLINE_VALUE_BYTES_MAX) {
      const block = this.#block;
      const at = block.length + WAL_ROW_HEADER_BYTES + key.length;
      block.reserve(bytes);
      block.length = writeWalRow(block.bytes, block.length, row);
      this.#rowBytes += key.length + value.length;
      this.#buffered.push({ key, value: block.bytes.subarray(at, block.length), counted, at });
    } else if (this.#buffered.length > 0) this.#buffered.push({ key, value, counted, at: -1 });
    else this.#addRow(row, undefined);
    if (this.#bufferedBytes >= blockBytes) yield* this.#endBlock();
  }

  /** Writes out buffered data. */
  *drain(): Task {
    if (this.#values !== undefined) yield* this.#values.drain();
    yield* this.#rows.drain();
  }

  /** Completes the files and fsyncs their contents. */
  *finish(): Task<WrittenFiles> {
    yield* this.#endBlock();
    const output = this.#values;
    if (output !== undefined) yield* output.finish();
    const tables = yield* this.#rows.finish();
    if (output === undefined) return { tables, valueLogFiles: [] };
    const { number, size: bytes } = output;
    const info = { number, isWal: false, bytes, rowBytes: this.#rowBytes, liveBytes: 0 };
    return { tables, valueLogFiles: [info] };
  }

  /** Writes the current value block, then adds its rows to the SSTable. */
  *#endBlock(): Task {
    const rows = this.#buffered;
    this.#buffered = [];
    this.#bufferedBytes = 0;
    const frame = this.#writeBlock();
    for (const row of rows) this.#addRow(row, row.at < 0 ? undefined : { ...frame!, check: row.at });
    yield 30 + rows.length;
    yield* this.drain();
  }

  #addRow({ key, value, counted }: SortedRow, pointer: ValuePointer | undefined): void {
    const bytes = this.#rows.add(key, value, pointer, counted);
    if (value !== undefined) this.#accounting.add(key, value.length, bytes, counted, pointer?.file);
  }

  /**
   * Writes the buffered values, compressed if that saves an eighth. Returns their location, if there are any.
   */
  #writeBlock(): Omit<ValuePointer, 'check'> | undefined {
    const bytes = this.#block.view();
    if (bytes.length === 0) return undefined;
    this.#values ??= new FileOutput(this.#files, 'cold');
    const output = this.#values;
    const compressed = this.#compression?.compress(bytes) ?? bytes;
    const shouldCompress = compressed.length < (bytes.length * 7) / 8;
    const frame = shouldCompress
      ? output.add(FRAME_KIND.values, bytes.length, compressed)
      : output.add(FRAME_KIND.values, 0, bytes);
    // Views of the block's rows stay valid until the next row is added.
    this.#block.clear();
    return { file: output.number, at: frame.at, frameBytes: frame.bytes };
  }
}

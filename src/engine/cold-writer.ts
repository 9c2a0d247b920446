/**
 * Writes sorted rows: large values to a value log file of compressed blocks (`cold-N`), and keys to SSTables.
 */

import { type ByteString, ByteWriter } from '../base/bytes.ts';
import type { Balance } from './balance.ts';
import { type FileMaker, FileOutput } from './file-output.ts';
import { FRAME_KIND } from './frame.ts';
import type { Job } from './job.ts';
import { LOG_ROW_BYTES, logRowBytes, VALUE_BYTES_BESIDE, writeLogRow } from './log-format.ts';
import type { ValueFileInfo } from './manifest.ts';
import { RunWriter } from './run-writer.ts';
import type { TableInfo } from './sstable.ts';
import type { ValuePlace } from './sstable-row.ts';
import type { Compression } from './value-file.ts';

const blockBytes = 16 * 1024;

export interface ColdRow {
  readonly key: ByteString;
  /** Undefined for a deletion. A large value is copied. */
  readonly value: Uint8Array | undefined;
  readonly counted: number;
}

/** A row whose value block has not been written yet. */
interface WaitingRow extends ColdRow {
  /** The value's offset in the block, or -1 if it is inlined. */
  readonly at: number;
}

export interface ColdFiles {
  readonly tables: readonly TableInfo[];
  /** Empty if all values were inlined. */
  readonly valueFiles: readonly ValueFileInfo[];
}

export class ColdWriter {
  readonly #files: FileMaker;
  readonly #compression: Compression;
  readonly #balance: Balance;
  readonly #rows: RunWriter;
  #values: FileOutput | undefined;
  readonly #block = new ByteWriter(2 * blockBytes);
  #waiting: WaitingRow[] = [];
  #waitingBytes = 0;
  /** Key and value bytes of the rows stored in the value log file. */
  #rowBytes = 0;

  constructor(files: FileMaker, compression: Compression, balance: Balance, tableBytes: number) {
    this.#files = files;
    this.#compression = compression;
    this.#balance = balance;
    this.#rows = new RunWriter(files, tableBytes);
  }

  *add(row: ColdRow): Job {
    const { key, value, counted } = row;
    const bytes = logRowBytes(row);
    this.#waitingBytes += bytes;
    if (value !== undefined && value.length > VALUE_BYTES_BESIDE) {
      const block = this.#block;
      const at = block.length + LOG_ROW_BYTES + key.length;
      block.reserve(bytes);
      block.length = writeLogRow(block.bytes, block.length, row);
      this.#rowBytes += key.length + value.length;
      this.#waiting.push({ key, value: block.bytes.subarray(at, block.length), counted, at });
    } else if (this.#waiting.length > 0) this.#waiting.push({ key, value, counted, at: -1 });
    else this.#addRow(row, undefined);
    if (this.#waitingBytes >= blockBytes) yield* this.#endBlock();
  }

  /** Writes out buffered data. */
  *drain(): Job {
    if (this.#values !== undefined) yield* this.#values.drain();
    yield* this.#rows.drain();
  }

  /** Completes the files and fsyncs their contents. */
  *finish(): Job<ColdFiles> {
    yield* this.#endBlock();
    const output = this.#values;
    if (output !== undefined) yield* output.finish();
    const tables = yield* this.#rows.finish();
    if (output === undefined) return { tables, valueFiles: [] };
    const { number, size: bytes } = output;
    const info = { number, isLog: false, bytes, rowBytes: this.#rowBytes, liveBytes: 0 };
    return { tables, valueFiles: [info] };
  }

  /** Writes the current value block, then adds its rows to the SSTable. */
  *#endBlock(): Job {
    const rows = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    const frame = this.#writeBlock();
    for (const row of rows) this.#addRow(row, row.at < 0 ? undefined : { ...frame!, check: row.at });
    yield 30 + rows.length;
    yield* this.drain();
  }

  #addRow({ key, value, counted }: ColdRow, place: ValuePlace | undefined): void {
    const bytes = this.#rows.add(key, value, place, counted);
    if (value !== undefined) this.#balance.add(key, value.length, bytes, counted, place?.file);
  }

  /**
   * Writes the buffered values, compressed if that saves an eighth. Returns their location, if there are any.
   */
  #writeBlock(): Omit<ValuePlace, 'check'> | undefined {
    const bytes = this.#block.view();
    if (bytes.length === 0) return undefined;
    this.#values ??= new FileOutput(this.#files, 'cold');
    const output = this.#values;
    const packed = this.#compression.pack(bytes);
    const isWorthIt = packed.length < (bytes.length * 7) / 8;
    const frame = isWorthIt
      ? output.add(FRAME_KIND.values, bytes.length, packed)
      : output.add(FRAME_KIND.values, 0, bytes);
    // Views of the block's rows stay valid until the next row is added.
    this.#block.clear();
    return { file: output.number, at: frame.at, frameBytes: frame.bytes };
  }
}

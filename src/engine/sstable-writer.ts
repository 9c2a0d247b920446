/** Builds an SSTable from rows added in key order. */

import { type ByteString, ByteWriter } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import { emptyFilter, fillFilter } from './bloom-filter.ts';
import { FileOutput, type OutputFiles } from './file-output.ts';
import { FRAME_KIND } from './frame.ts';
import type { BlockIndex, SSTableInfo } from './sstable.ts';
import { SSTABLE_BLOCK_BYTES, type SSTableRow, type ValuePointer, writeRow } from './sstable-row.ts';
import type { Task } from './task.ts';

/** Hashes added to the Bloom filter per task step. */
const hashesPerYield = 4000;

export class SSTableWriter {
  readonly #store: number;
  readonly #output: FileOutput;
  readonly #block = new ByteWriter(2 * SSTABLE_BLOCK_BYTES);
  readonly #starts: number[] = [];
  readonly #index: BlockIndex = { firstKeys: [], offsets: [], bytes: [] };
  readonly #hashes: number[] = [];

  constructor(files: OutputFiles) {
    this.#store = files.store;
    this.#output = new FileOutput(files, 'keys');
  }

  get rowCount(): number {
    return this.#hashes.length;
  }

  /** The size so far, excluding index and filter. */
  get bytes(): number {
    return this.#output.size + this.#block.length;
  }

  /** Adds a row, and returns its encoded size. See `writeRow`. */
  add(
    key: ByteString,
    value: Uint8Array | undefined,
    pointer: ValuePointer | undefined,
    counted: number,
  ): number {
    this.#begin(key);
    const start = this.#block.length;
    writeRow(this.#block, key, value, pointer, counted);
    return this.#end(start);
  }

  /** Copies an encoded row from another SSTable. */
  copy(key: ByteString, { block, start, end }: SSTableRow): void {
    this.#begin(key);
    const at = this.#block.length;
    this.#block.raw(block.subarray(start, end));
    this.#end(at);
  }

  /** Writes out buffered data. */
  drain(): Task {
    return this.#output.drain();
  }

  /** Writes the index and the filter, and fsyncs the file, but not the directory. */
  *finish(): Task<SSTableInfo> {
    this.#endBlock();
    const output = this.#output;
    const indexOffset = output.size;
    const index = new ByteWriter(this.#index.offsets.length * 64);
    for (const [i, first] of this.#index.firstKeys.entries()) {
      index.u32(this.#index.offsets[i]!);
      index.u32(this.#index.bytes[i]!);
      index.u32(first.length);
      index.rawText(first);
    }
    output.add(FRAME_KIND.index, this.rowCount, index.view());
    yield 50;
    const filter = emptyFilter(this.rowCount);
    for (let at = 0; at < this.rowCount; at += hashesPerYield) {
      fillFilter(filter, this.#hashes, at, Math.min(this.rowCount, at + hashesPerYield));
      yield hashesPerYield / 20;
    }
    output.add(FRAME_KIND.filter, 0, filter);
    yield 50;
    yield* output.finish();
    return { number: output.number, bytes: output.size, indexOffset };
  }

  #begin(key: ByteString): void {
    if (this.#block.length >= SSTABLE_BLOCK_BYTES) this.#endBlock();
    if (this.#block.length === 0) this.#index.firstKeys.push(key);
    this.#hashes.push(murmur3(key, this.#store));
  }

  #end(start: number): number {
    this.#starts.push(start);
    return this.#block.length - start;
  }

  #endBlock(): void {
    const block = this.#block;
    if (block.length === 0) return;
    for (const start of this.#starts) block.u16(start);
    block.u16(this.#starts.length);
    const { at, bytes } = this.#output.add(FRAME_KIND.block, this.#starts.length, block.view());
    this.#index.offsets.push(at);
    this.#index.bytes.push(bytes);
    this.#starts.length = 0;
    block.clear();
  }
}

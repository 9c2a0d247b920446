/** Builds an SSTable from rows added in key order. */

import { type ByteString, ByteWriter } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import { emptyFilter, fillFilter } from './bloom-filter.ts';
import { type FileMaker, FileOutput } from './file-output.ts';
import { FRAME_KIND } from './frame.ts';
import type { Job } from './job.ts';
import type { BlockIndex, TableInfo } from './sstable.ts';
import { TABLE_BLOCK_BYTES, type TableRow, type ValuePlace, writeRow } from './sstable-row.ts';

/** Hashes added to the Bloom filter per job step. */
const hashesEach = 4000;

export class TableWriter {
  readonly #store: number;
  readonly #output: FileOutput;
  readonly #block = new ByteWriter(2 * TABLE_BLOCK_BYTES);
  readonly #starts: number[] = [];
  readonly #index: BlockIndex = { firsts: [], ats: [], bytes: [] };
  readonly #hashes: number[] = [];

  constructor(files: FileMaker) {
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
    place: ValuePlace | undefined,
    counted: number,
  ): number {
    this.#begin(key);
    const start = this.#block.length;
    writeRow(this.#block, key, value, place, counted);
    return this.#end(start);
  }

  /** Copies an encoded row from another SSTable. */
  copy(key: ByteString, { block, start, end }: TableRow): void {
    this.#begin(key);
    const out = this.#block;
    const length = end - start;
    const at = out.length;
    out.reserve(length);
    for (let i = 0; i < length; i++) out.bytes[at + i] = block[start + i]!;
    out.length = at + length;
    this.#end(at);
  }

  /** Writes out buffered data. */
  drain(): Job {
    return this.#output.drain();
  }

  /** Writes the index and the filter, and fsyncs the file, but not the directory. */
  *finish(): Job<TableInfo> {
    this.#endBlock();
    const output = this.#output;
    const indexAt = output.size;
    const index = new ByteWriter(this.#index.ats.length * 64);
    for (const [i, first] of this.#index.firsts.entries()) {
      index.u32(this.#index.ats[i]!);
      index.u32(this.#index.bytes[i]!);
      index.u32(first.length);
      index.rawText(first);
    }
    output.add(FRAME_KIND.index, this.rowCount, index.view());
    yield 50;
    const filter = emptyFilter(this.rowCount);
    for (let at = 0; at < this.rowCount; at += hashesEach) {
      fillFilter(filter, this.#hashes, at, Math.min(this.rowCount, at + hashesEach));
      yield hashesEach / 20;
    }
    output.add(FRAME_KIND.filter, 0, filter);
    yield 50;
    yield* output.finish();
    return { number: output.number, bytes: output.size, indexAt };
  }

  #begin(key: ByteString): void {
    if (this.#block.length >= TABLE_BLOCK_BYTES) this.#endBlock();
    if (this.#block.length === 0) this.#index.firsts.push(key);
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
    this.#index.ats.push(at);
    this.#index.bytes.push(bytes);
    this.#starts.length = 0;
    block.clear();
  }
}

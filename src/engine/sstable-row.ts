/**
 * The SSTable row and block format. Small values are inlined. Large ones are separated: the row points into
 * the WAL file that they were written to or, once rewritten, into a block of a compressed value log file.
 *
 * | bytes | field |
 * |---|---|
 * | 1 | flags |
 * | 4, 4 | key length, value length |
 * | 4, 4, 4 | if separated: file number, offset, and the value's CRC-32 or, if in a block, its offset in the uncompressed block |
 * | 4 | if in a block: the frame size |
 * | | the key, then the value, or its first 32 bytes if separated |
 *
 * A block ends with the offset of each row (2 bytes each) and the row count (2 bytes).
 */

import { type ByteString, type ByteWriter, byteString, readU32 } from '../base/bytes.ts';
import { VALUE_HEAD_BYTES } from '../ports/storage.ts';

const ROW_FLAG = {
  /** A deletion marker, which shadows older rows. */
  deleted: 1,
  separated: 2,
  inBlock: 4,
  /** The row is included in the row counts. */
  counted: 8,
} as const;

/** The location of a separated value. */
export interface ValuePointer {
  readonly file: number;
  readonly at: number;
  /** The value's CRC-32, or its offset in the uncompressed block. */
  readonly check: number;
  /** The size of the block's frame, or 0 if the value is stored raw in a former WAL file. */
  readonly frameBytes: number;
}

/** The target block size. A block ends with the row that reaches it. */
export const SSTABLE_BLOCK_BYTES = 4096;

const rowHeaderBytes = 9;
const pointerBytes = 12;

/** A view of a row in a block. */
export class SSTableRow {
  readonly block: Uint8Array;
  readonly start: number;
  readonly flags: number;

  constructor(block: Uint8Array, start: number) {
    this.block = block;
    this.start = start;
    this.flags = block[start]!;
  }

  get isDeleted(): boolean {
    return (this.flags & ROW_FLAG.deleted) !== 0;
  }

  get isSeparated(): boolean {
    return (this.flags & ROW_FLAG.separated) !== 0;
  }

  /** 1 if the row is included in the row counts, otherwise 0. */
  get counted(): number {
    return (this.flags & ROW_FLAG.counted) === 0 ? 0 : 1;
  }

  get keyLength(): number {
    return readU32(this.block, this.start + 1);
  }

  get valueLength(): number {
    return readU32(this.block, this.start + 5);
  }

  get key(): ByteString {
    const at = keyAt(this.block, this.start);
    return byteString(this.block, at, at + this.keyLength);
  }

  /** The row's end offset in its block. */
  get end(): number {
    return (
      keyAt(this.block, this.start) +
      this.keyLength +
      (this.isSeparated ? VALUE_HEAD_BYTES : this.valueLength)
    );
  }

  /** The inlined value, or the first bytes of a separated one. */
  get inlineValue(): Uint8Array {
    const at = keyAt(this.block, this.start) + this.keyLength;
    return this.block.subarray(at, at + (this.isSeparated ? VALUE_HEAD_BYTES : this.valueLength));
  }

  get pointer(): ValuePointer {
    const { block, start, flags } = this;
    return {
      file: readU32(block, start + 9),
      at: readU32(block, start + 13),
      check: readU32(block, start + 17),
      frameBytes: (flags & ROW_FLAG.inBlock) === 0 ? 0 : readU32(block, start + 21),
    };
  }
}

function keyAt(block: Uint8Array, start: number): number {
  const flags = block[start]!;
  if ((flags & ROW_FLAG.separated) === 0) return start + rowHeaderBytes;
  return start + rowHeaderBytes + pointerBytes + ((flags & ROW_FLAG.inBlock) === 0 ? 0 : 4);
}

/** Encodes a row. @param pointer the location of its value, if separated */
export function writeRow(
  out: ByteWriter,
  key: ByteString,
  value: Uint8Array | undefined,
  pointer: ValuePointer | undefined,
  counted: number,
): void {
  const flags = counted === 0 ? 0 : ROW_FLAG.counted;
  if (value === undefined) out.u8(ROW_FLAG.deleted);
  else if (pointer === undefined) out.u8(flags);
  else out.u8(flags | ROW_FLAG.separated | (pointer.frameBytes === 0 ? 0 : ROW_FLAG.inBlock));
  out.u32(key.length);
  out.u32(value?.length ?? 0);
  if (pointer !== undefined) {
    out.u32(pointer.file);
    out.u32(pointer.at);
    out.u32(pointer.check);
    if (pointer.frameBytes !== 0) out.u32(pointer.frameBytes);
  }
  out.rawText(key);
  if (value === undefined) return;
  if (pointer === undefined) out.raw(value);
  else {
    out.reserve(VALUE_HEAD_BYTES);
    for (let i = 0; i < VALUE_HEAD_BYTES; i++) out.bytes[out.length++] = value[i]!;
  }
}

/** An empty block. */
export const BLOCK_EMPTY: Uint8Array = new Uint8Array(2);

export function rowCountOf(block: Uint8Array): number {
  return (block[block.length - 2]! << 8) | block[block.length - 1]!;
}

/** Returns the offset of row `index` in a block of `count` rows. */
export function rowStart(block: Uint8Array, count: number, index: number): number {
  const at = block.length - 2 - 2 * (count - index);
  return (block[at]! << 8) | block[at + 1]!;
}

/** Returns the number of rows in the block with keys below `key`. */
export function rowsBelow(block: Uint8Array, key: ByteString): number {
  const count = rowCountOf(block);
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareKey(block, rowStart(block, count, middle), key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Compares the key of the row at `start` with `key`, bytewise. */
export function compareKey(block: Uint8Array, start: number, key: ByteString): number {
  const at = keyAt(block, start);
  const length = readU32(block, start + 1);
  const shared = Math.min(length, key.length);
  for (let i = 0; i < shared; i++) {
    const difference = block[at + i]! - key.charCodeAt(i);
    if (difference !== 0) return difference;
  }
  return length - key.length;
}

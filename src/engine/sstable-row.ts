/**
 * Rows as key tables hold them. A row says where the value of a key is: small values lie beside the key, large ones apart, in the
 * log they were written to, or since they were cleaned in a packed block with their neighbours.
 *
 * | bytes | |
 * |---|---|
 * | 1 | flags |
 * | 4, 4 | length of the key, of the value |
 * | 4, 4, 4 | for values apart: number of the file, place in it, and the CRC-32 of the value or, if packed, its place in the unpacked block |
 * | 4 | if packed: bytes of the frame |
 * | | the key, then the value, or its first 32 bytes if it is apart |
 *
 * A block of rows ends with the place of each row (2 bytes each) and their number (2 bytes).
 */

import { type ByteString, type ByteWriter, byteString, readU32 } from '../base/bytes.ts';
import { VALUE_HEAD_BYTES } from '../ports/storage.ts';

export const ROW_FLAG = {
  /** The key is deleted: hides older rows. */
  deleted: 1,
  apart: 2,
  packed: 4,
  /** It counts among the rows that are counted. */
  counted: 8,
} as const;

/** Where a value lies that is not in its key table. */
export interface ValuePlace {
  readonly file: number;
  readonly at: number;
  /** CRC-32 of the value, or its place in the unpacked block. */
  readonly check: number;
  /** Bytes of the packed frame, or 0: the value lies there as it is. */
  readonly frameBytes: number;
}

/** A block ends with the row that brings it to this length. */
export const TABLE_BLOCK_BYTES = 4096;

const headBytes = 9;
const apartBytes = 12;

/** A view of a row in a block. */
export class TableRow {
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

  get isApart(): boolean {
    return (this.flags & ROW_FLAG.apart) !== 0;
  }

  /** 1 if it is counted, else 0. */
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

  /** Where the row ends in its block. */
  get end(): number {
    return (
      keyAt(this.block, this.start) + this.keyLength + (this.isApart ? VALUE_HEAD_BYTES : this.valueLength)
    );
  }

  /** The value, or the head of one that is apart. */
  get valueBeside(): Uint8Array {
    const at = keyAt(this.block, this.start) + this.keyLength;
    return this.block.subarray(at, at + (this.isApart ? VALUE_HEAD_BYTES : this.valueLength));
  }

  get place(): ValuePlace {
    const { block, start, flags } = this;
    return {
      file: readU32(block, start + 9),
      at: readU32(block, start + 13),
      check: readU32(block, start + 17),
      frameBytes: (flags & ROW_FLAG.packed) === 0 ? 0 : readU32(block, start + 21),
    };
  }
}

function keyAt(block: Uint8Array, start: number): number {
  const flags = block[start]!;
  if ((flags & ROW_FLAG.apart) === 0) return start + headBytes;
  return start + headBytes + apartBytes + ((flags & ROW_FLAG.packed) === 0 ? 0 : 4);
}

/** Writes a row. @param place where its value lies, if that is apart */
export function writeRow(
  out: ByteWriter,
  key: ByteString,
  value: Uint8Array | undefined,
  place: ValuePlace | undefined,
  counted: number,
): void {
  const flags = counted === 0 ? 0 : ROW_FLAG.counted;
  if (value === undefined) out.u8(ROW_FLAG.deleted);
  else if (place === undefined) out.u8(flags);
  else out.u8(flags | ROW_FLAG.apart | (place.frameBytes === 0 ? 0 : ROW_FLAG.packed));
  out.u32(key.length);
  out.u32(value?.length ?? 0);
  if (place !== undefined) {
    out.u32(place.file);
    out.u32(place.at);
    out.u32(place.check);
    if (place.frameBytes !== 0) out.u32(place.frameBytes);
  }
  out.rawText(key);
  if (value === undefined) return;
  if (place === undefined) out.raw(value);
  else {
    out.reserve(VALUE_HEAD_BYTES);
    for (let i = 0; i < VALUE_HEAD_BYTES; i++) out.bytes[out.length++] = value[i]!;
  }
}

/** The block of no rows. */
export const BLOCK_EMPTY: Uint8Array = new Uint8Array(2);

export function rowCountOf(block: Uint8Array): number {
  return (block[block.length - 2]! << 8) | block[block.length - 1]!;
}

/** Where row `index` of `count` begins. */
export function rowStart(block: Uint8Array, count: number, index: number): number {
  const at = block.length - 2 - 2 * (count - index);
  return (block[at]! << 8) | block[at + 1]!;
}

/** How many rows of the block have keys below `key`. */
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

/** Byte order of the key of the row at `start` and of `key`. */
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

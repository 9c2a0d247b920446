/**
 * A bucket of a slot's index: the unsorted keys of one range of positions, in memory, in a scratch file, or both.
 *
 *   record:  u32 hash | u8 1 if it has a header | u32 length | row key | the row's header, unless the key has changed
 *   chunk:   u48 offset and u32 length of the bucket's previous chunk, or zeros | records
 *
 * The chunks form a list in the file, so a bucket's memory does not grow with their number.
 */

import { ByteWriter, byteString, readU32, readU48 } from '../../../base/bytes.ts';
import type { ScratchFile } from '../../../ports/storage.ts';
import type { RowKey } from '../../../rows/key.ts';
import { ROW_HEADER_BYTES, type Row } from '../../../rows/row.ts';

/** The memory of a buffer's objects, and that of a changed key beside its text. */
const bufferOverheadBytes = 300;
const changeOverheadBytes = 64;
/** Reading a chunk costs as much as this many bytes of records. */
const chunkCostBytes = 1024;
const keyAt = 9;
const linkBytes = 10;

export interface ChunkPlace {
  readonly at: number;
  readonly length: number;
}

export interface HashedKey {
  readonly hash: number;
  readonly rowKey: RowKey;
  /** Undefined if the key has changed. */
  readonly header: Row | undefined;
}

/** Calls `visit` with the hash and the bounds of each record. */
export function forEachRecord(
  records: Uint8Array,
  visit: (hash: number, at: number, end: number) => void,
): void {
  for (let at = 0; at < records.length;) {
    const end = at + keyAt + readU32(records, at + 5) + records[at + 4]! * ROW_HEADER_BYTES;
    visit(readU32(records, at), at, end);
    at = end;
  }
}

function keyOfRecord(records: Uint8Array, at: number): HashedKey {
  const keyEnd = at + keyAt + readU32(records, at + 5);
  return {
    hash: readU32(records, at),
    rowKey: byteString(records, at + keyAt, keyEnd),
    header: records[at + 4] === 0 ? undefined : records.subarray(keyEnd, keyEnd + ROW_HEADER_BYTES),
  };
}

function writeRecord(writer: ByteWriter, hash: number, rowKey: RowKey, header: Row | undefined): void {
  writer.u32(hash);
  writer.u8(header === undefined ? 0 : 1);
  writer.u32(rowKey.length);
  writer.rawText(rowKey);
  if (header !== undefined) writer.raw(header.subarray(0, ROW_HEADER_BYTES));
}

export function recordBytesOf(rowKey: RowKey): number {
  return keyAt + rowKey.length + ROW_HEADER_BYTES;
}

/** @throws CodedError as `ScratchFile.read` */
export function readChunk(
  file: ScratchFile,
  place: ChunkPlace,
): { readonly records: Uint8Array; readonly previous: ChunkPlace | undefined; readonly cost: number } {
  const chunk = file.read(place.at, place.length);
  const length = readU32(chunk, 6);
  return {
    records: chunk.subarray(linkBytes),
    previous: length === 0 ? undefined : { at: readU48(chunk, 0), length },
    cost: chunk.length + chunkCostBytes,
  };
}

export class Bucket {
  /** It has the hashes in [from, end). */
  readonly from: number;
  readonly end: number;
  /** The number of records, and the cost in bytes of reading them all. */
  count = 0;
  cost = 0;
  lastChunk: ChunkPlace | undefined = undefined;
  #records: ByteWriter | undefined = undefined;
  /** The changed keys with their hashes. They are no records yet, so that a hot key is held once. */
  #changed: Map<RowKey, number> | undefined = undefined;
  #changedBytes = 0;

  constructor(from: number, end: number) {
    this.from = from;
    this.end = end;
  }

  /** The memory that `spill` frees. */
  get residentBytes(): number {
    const records = this.#records === undefined ? 0 : bufferOverheadBytes + this.#records.bytes.length;
    return records + (this.#changed === undefined ? 0 : bufferOverheadBytes + this.#changedBytes);
  }

  isChanged(rowKey: RowKey): boolean {
    return this.#changed?.has(rowKey) === true;
  }

  add(hash: number, rowKey: RowKey, header: Row | undefined): void {
    if (this.isChanged(rowKey)) return;
    this.count++;
    this.cost += recordBytesOf(rowKey);
    if (header === undefined) {
      this.#changed ??= new Map();
      this.#changed.set(rowKey, hash);
      this.#changedBytes += rowKey.length + changeOverheadBytes;
    } else {
      this.#records ??= new ByteWriter();
      writeRecord(this.#records, hash, rowKey, header);
    }
  }

  /** Adds a record of another bucket, without decoding it if possible. */
  copy(records: Uint8Array, at: number, end: number): void {
    if (records[at + 4] === 0) {
      const { hash, rowKey } = keyOfRecord(records, at);
      this.add(hash, rowKey, undefined);
      return;
    }
    this.count++;
    this.cost += end - at;
    this.#records ??= new ByteWriter();
    this.#records.raw(records.subarray(at, end));
  }

  /** Returns the records that are in memory. They are never overwritten. */
  residentRecords(): Uint8Array[] {
    const pieces = this.#records === undefined ? [] : [this.#records.view()];
    if (this.#changed === undefined) return pieces;
    const writer = new ByteWriter(this.#changedBytes);
    for (const [rowKey, hash] of this.#changed) writeRecord(writer, hash, rowKey, undefined);
    return [...pieces, writer.view()];
  }

  /** Moves the records from memory to the file. Returns false if it has no room. */
  spill(file: ScratchFile): boolean {
    const pieces = this.residentRecords();
    const chunk = new ByteWriter(pieces.reduce((sum, { length }) => sum + length, linkBytes));
    chunk.u48(this.lastChunk?.at ?? 0);
    chunk.u32(this.lastChunk?.length ?? 0);
    for (const piece of pieces) chunk.raw(piece);
    const at = file.append(chunk.view());
    if (at === undefined) return false;
    this.lastChunk = { at, length: chunk.length };
    this.cost += chunkCostBytes;
    this.#records = undefined;
    this.#changed = undefined;
    this.#changedBytes = 0;
    return true;
  }

  /**
   * Yields each key with at least this hash once, in order. A change takes precedence over a header.
   * @throws CodedError as `ScratchFile.read`
   */
  *keysFrom(from: number, file: ScratchFile | undefined): Generator<HashedKey> {
    const pieces = this.residentRecords();
    for (let place = this.lastChunk; place !== undefined;) {
      const { records, previous } = readChunk(file!, place);
      pieces.push(records);
      place = previous;
    }
    // A short page needs few of the keys, so they are decoded only after sorting.
    const found: { hash: number; records: Uint8Array; at: number }[] = [];
    for (const records of pieces) {
      forEachRecord(records, (hash, at) => {
        if (hash >= from) found.push({ hash, records, at });
      });
    }
    found.sort((a, b) => a.hash - b.hash);
    const sameHash: Map<RowKey, HashedKey> = new Map();
    for (let i = 0; i < found.length; i++) {
      const key = keyOfRecord(found[i]!.records, found[i]!.at);
      const isLast = found[i + 1]?.hash !== key.hash;
      if (isLast && sameHash.size === 0) {
        yield key;
        continue;
      }
      if (key.header === undefined || !sameHash.has(key.rowKey)) sameHash.set(key.rowKey, key);
      if (!isLast) continue;
      yield* sameHash.values();
      sameHash.clear();
    }
  }
}

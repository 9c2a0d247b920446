/**
 * A log-structured arena for the memory engine's rows: many small records in a few large slabs.
 *
 * A 1 KiB byte array with its own buffer costs about 2 µs of CPU to allocate and collect, because the garbage
 * collector has to track the off-heap memory. A slab record costs only the copy. The price is fragmentation,
 * since one live row pins its slab. Each slab therefore counts its live bytes, and is compacted into the
 * current slab when it falls below half (Rosenblum and Ousterhout 1992; for memory, Rumble, Kejriwal and
 * Ousterhout, "Log-structured Memory", FAST 2014).
 *
 * A record is three 4-byte words (row number, key length, value length), the key padded to whole words, and
 * the value. Comparing the key thus loads the cache line that the value's reader needs next. `row-table.ts`
 * points to each row's record; any other record is garbage.
 *
 * Lending a long-lived view of a value negates the record's row number, and its bytes then never change.
 * Other values are overwritten in place if the size matches, so most updates create no garbage.
 */

import type { PackedKey } from '../../base/packed-key.ts';
import { ROW_OFFSET, ROW_SLAB, ROW_WORDS, type RowTable } from './row-table.ts';

const slabBytes = 262_144;
/** Records longer than this get a slab of their own. */
const recordBytesMax = slabBytes / 8;
const headerWords = 3;

/** A block of memory, viewed as bytes and as words. */
interface Slab {
  readonly memory: ArrayBuffer;
  readonly bytes: Uint8Array;
  readonly words: Int32Array;
  /** Bytes allocated so far. */
  used: number;
  /** Allocated bytes that belong to live rows. */
  live: number;
  queued: boolean;
}

/** Returns the size of a record, rounded up to a multiple of 8. */
function recordBytesOf(keyLength: number, valueLength: number): number {
  return (headerWords * 4 + ((keyLength + 3) & ~3) + valueLength + 7) & ~7;
}

function newSlab(length: number): Slab {
  const memory = new ArrayBuffer(length);
  return {
    memory,
    bytes: new Uint8Array(memory),
    words: new Int32Array(memory),
    used: 0,
    live: 0,
    queued: false,
  };
}

export class ByteArena {
  readonly #table: RowTable;
  /** Indexed by slab number; undefined for a freed slab. */
  readonly #slabs: (Slab | undefined)[] = [];
  readonly #numbersFree: number[] = [];
  readonly #sparse: number[] = [];
  #current = 0;
  #bytes = 0;

  /** @param table stores the location of each row */
  constructor(table: RowTable) {
    this.#table = table;
    this.#current = this.#addSlab(slabBytes);
  }

  /** Allocated memory, including garbage. At most about twice the live bytes, plus one slab. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Returns true if the row's key equals `key`. */
  isKey(row: number, key: PackedKey): boolean {
    const table = this.#table.words;
    const words = this.#slabs[table[row * ROW_WORDS + ROW_SLAB]!]!.words;
    const at = table[row * ROW_WORDS + ROW_OFFSET]!;
    if (words[at + 1] !== key.length) return false;
    const wanted = key.words;
    const first = at + headerWords;
    for (let i = key.count - 1; i >= 0; i--) if (words[first + i] !== wanted[i]) return false;
    return true;
  }

  /** Returns a view of the row's value. With `isBrief`, it is valid only until the row's next write. */
  value(row: number, isBrief = false): Uint8Array {
    const table = this.#table.words;
    const slab = this.#slabs[table[row * ROW_WORDS + ROW_SLAB]!]!;
    const at = table[row * ROW_WORDS + ROW_OFFSET]!;
    if (!isBrief && slab.words[at]! > 0) slab.words[at] = -row;
    const keyWords = (slab.words[at + 1]! + 3) >>> 2;
    return new Uint8Array(slab.memory, (at + headerWords + keyWords) * 4, slab.words[at + 2]!);
  }

  valueLength(row: number): number {
    const table = this.#table.words;
    const slab = this.#slabs[table[row * ROW_WORDS + ROW_SLAB]!]!;
    return slab.words[table[row * ROW_WORDS + ROW_OFFSET]! + 2]!;
  }

  /** Stores a record for `row`, which must be new or released. */
  insert(row: number, key: PackedKey, value: Uint8Array): void {
    const size = recordBytesOf(key.length, value.length);
    const { slab, at } = this.#allocate(row, size);
    const words = slab.words;
    words[at] = row;
    words[at + 1] = key.length;
    words[at + 2] = value.length;
    const first = at + headerWords;
    for (let i = 0; i < key.count; i++) words[first + i] = key.words[i]!;
    slab.bytes.set(value, (first + key.count) * 4);
  }

  /**
   * Overwrites the row's value in place. Returns false if the record size would change or a view has been
   * lent.
   */
  replace(row: number, value: Uint8Array): boolean {
    const table = this.#table.words;
    const { words, bytes } = this.#slabs[table[row * ROW_WORDS + ROW_SLAB]!]!;
    const at = table[row * ROW_WORDS + ROW_OFFSET]!;
    const keyLength = words[at + 1]!;
    if (words[at]! < 0 || recordBytesOf(keyLength, value.length) !== recordBytesOf(keyLength, words[at + 2]!))
      return false;
    words[at + 2] = value.length;
    bytes.set(value, (at + headerWords + ((keyLength + 3) >>> 2)) * 4);
    return true;
  }

  /** Marks the row's record as garbage. Existing views stay valid. */
  release(row: number): void {
    const table = this.#table.words;
    const number = table[row * ROW_WORDS + ROW_SLAB]!;
    const slab = this.#slabs[number]!;
    const at = table[row * ROW_WORDS + ROW_OFFSET]!;
    slab.live -= recordBytesOf(slab.words[at + 1]!, slab.words[at + 2]!);
    table[row * ROW_WORDS + ROW_OFFSET] = -1;
    if (number !== this.#current) this.#queueIfSparse(number, slab);
  }

  /**
   * Compacts the slabs that are less than half live, copying up to half a slab for each. Call after a write batch.
   */
  compact(): void {
    while (this.#sparse.length > 0) {
      const number = this.#sparse.pop()!;
      const slab = this.#slabs[number]!;
      const { words, used } = slab;
      for (let at = 0; at * 4 < used;) {
        const row = Math.abs(words[at]!);
        const size = recordBytesOf(words[at + 1]!, words[at + 2]!);
        const table = this.#table.words;
        if (table[row * ROW_WORDS + ROW_OFFSET] === at && table[row * ROW_WORDS + ROW_SLAB] === number) {
          const to = this.#allocate(row, size);
          to.slab.bytes.set(new Uint8Array(slab.memory, at * 4, size), to.at * 4);
          to.slab.words[to.at] = row;
        }
        at += size >>> 2;
      }
      this.#removeSlab(number, slab);
    }
  }

  clear(): void {
    this.#slabs.length = 0;
    this.#numbersFree.length = 0;
    this.#sparse.length = 0;
    this.#bytes = 0;
    this.#current = this.#addSlab(slabBytes);
  }

  /** Allocates `size` bytes for `row`, and records the location in the table. */
  #allocate(row: number, size: number): { slab: Slab; at: number } {
    let number = this.#current;
    let slab = this.#slabs[number]!;
    if (size > recordBytesMax) {
      number = this.#addSlab(size);
      slab = this.#slabs[number]!;
    } else if (slab.used + size > slabBytes) {
      this.#current = this.#addSlab(slabBytes);
      this.#queueIfSparse(number, slab);
      number = this.#current;
      slab = this.#slabs[number]!;
    }
    const at = slab.used >>> 2;
    slab.used += size;
    slab.live += size;
    const table = this.#table.words;
    table[row * ROW_WORDS + ROW_SLAB] = number;
    table[row * ROW_WORDS + ROW_OFFSET] = at;
    return { slab, at };
  }

  #addSlab(length: number): number {
    const number = this.#numbersFree.pop() ?? this.#slabs.length;
    this.#slabs[number] = newSlab(length);
    this.#bytes += length;
    return number;
  }

  #removeSlab(number: number, slab: Slab): void {
    this.#slabs[number] = undefined;
    this.#numbersFree.push(number);
    this.#bytes -= slab.memory.byteLength;
  }

  /** Queues a full slab for compaction if it is mostly garbage. */
  #queueIfSparse(number: number, slab: Slab): void {
    if (slab.queued || slab.live * 2 >= slab.memory.byteLength) return;
    slab.queued = true;
    this.#sparse.push(number);
  }
}

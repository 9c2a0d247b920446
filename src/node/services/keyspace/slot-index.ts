/**
 * The keys of one large slot in scan order, each with the header of its row.
 *
 * An index covers a range of the slot's positions, which is the whole slot unless `shrink` has narrowed it. Its invariant is that it has
 * every key in that range: either with the header that a pass over storage has read, or marked as changed since the pass began.
 *
 * The keys are in a binary trie of their positions. A leaf is a *bucket* of a few kilobytes, whose keys are sorted only when they are
 * read. So no step of building or reading an index takes time that grows with the slot.
 */

import { assert } from '../../../base/assert.ts';
import { ByteReader, ByteWriter, byteString } from '../../../base/bytes.ts';
import { murmur3 } from '../../../base/murmur3.ts';
import { POSITIONS_PER_SLOT } from '../../../ring/slots.ts';
import { type RowKey, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import { ROW_HEADER_BYTES, type Row } from '../../../rows/row.ts';

/** A bucket of this size is divided. */
const bucketBytes = 4096;
/** The memory of a bucket's objects, and that of a changed key beside its text. */
const bucketOverheadBytes = 400;
const changeOverheadBytes = 64;
/** A record is a hash (u32), a row key with its length (u32), and a header. */
const recordOverheadBytes = 8 + ROW_HEADER_BYTES;

export interface PlacedKey {
  readonly position: number;
  readonly rowKey: RowKey;
  /** At least the header of the row. Undefined if the row must be read again. */
  readonly header: Row | undefined;
}

/** Returns a key's position in scan order. */
export function scanPositionOf(rowKey: RowKey): number {
  return rowKeySlot(rowKey) * POSITIONS_PER_SLOT + murmur3(rowKeyUserKey(rowKey));
}

/** Up to this many keys, insertion sort beats `Array.sort`, which copies its input and calls back for each comparison. */
const insertionSortMax = 24;

/** Sorts keys in place, and returns them. */
export function sortByPosition(keys: PlacedKey[]): PlacedKey[] {
  if (keys.length > insertionSortMax) return keys.sort((a, b) => a.position - b.position);
  for (let i = 1; i < keys.length; i++) {
    const key = keys[i]!;
    let at = i;
    for (; at > 0 && key.position < keys[at - 1]!.position; at--) keys[at] = keys[at - 1]!;
    keys[at] = key;
  }
  return keys;
}

/** The positions in [from, end). A node has either halves or keys. */
class TrieNode {
  readonly from: number;
  readonly end: number;
  halves: readonly [TrieNode, TrieNode] | undefined = undefined;
  records: ByteWriter | undefined = undefined;
  changed: Set<RowKey> | undefined = undefined;
  /** The size of the records and changed keys. */
  bytes = 0;

  constructor(from: number, end: number) {
    this.from = from;
    this.end = end;
  }

  /** Returns the keys at `from` and later, unsorted. */
  keys(from: number): PlacedKey[] {
    const keys: PlacedKey[] = [];
    const slotFrom = this.from - (this.from % POSITIONS_PER_SLOT);
    const reader = this.records && new ByteReader(this.records.view());
    while (reader !== undefined && reader.remaining > 0) {
      const position = slotFrom + reader.u32();
      const length = reader.u32();
      const rowKey = byteString(reader.bytes, reader.offset, reader.offset + length);
      reader.skip(length);
      const header = reader.raw(ROW_HEADER_BYTES);
      if (position >= from && !this.changed?.has(rowKey)) keys.push({ position, rowKey, header });
    }
    for (const rowKey of this.changed ?? []) {
      const position = scanPositionOf(rowKey);
      if (position >= from) keys.push({ position, rowKey, header: undefined });
    }
    return keys;
  }

  add({ position, rowKey, header }: PlacedKey): void {
    if (header === undefined) {
      this.changed ??= new Set();
      this.changed.add(rowKey);
    } else {
      this.records ??= new ByteWriter(bucketBytes);
      this.records.u32(position % POSITIONS_PER_SLOT);
      this.records.u32(rowKey.length);
      this.records.rawText(rowKey);
      this.records.raw(header.subarray(0, ROW_HEADER_BYTES));
    }
    this.bytes += sizeOf(rowKey, header);
  }

  clear(): void {
    this.records = undefined;
    this.changed = undefined;
    this.bytes = 0;
  }

  get memoryBytes(): number {
    const bufferBytes = this.records?.bytes.length ?? bucketBytes;
    return this.bytes === 0 ? 0 : bucketOverheadBytes + Math.max(bufferBytes, this.bytes);
  }
}

function sizeOf(rowKey: RowKey, header: Row | undefined): number {
  return rowKey.length + (header === undefined ? changeOverheadBytes : recordOverheadBytes);
}

export class SlotIndex {
  readonly slot: number;
  readonly #root: TrieNode;
  /** The position for which the index was made. It always stays within the range. */
  readonly #origin: number;
  #from: number;
  #end: number;
  #bytes = 0;

  constructor(origin: number) {
    this.slot = Math.floor(origin / POSITIONS_PER_SLOT);
    this.#origin = origin;
    this.#from = this.slot * POSITIONS_PER_SLOT;
    this.#end = this.#from + POSITIONS_PER_SLOT;
    this.#root = new TrieNode(this.#from, this.#end);
  }

  /** The position behind the range. */
  get end(): number {
    return this.#end;
  }

  get memoryBytes(): number {
    return this.#bytes;
  }

  covers(position: number): boolean {
    return position >= this.#from && position < this.#end;
  }

  /**
   * Adds a key, unless it is outside the range. A change takes precedence over a header, whichever is added first.
   * @param header undefined to mark the key as changed
   */
  add(rowKey: RowKey, header: Row | undefined): void {
    const position = scanPositionOf(rowKey);
    if (!this.covers(position)) return;
    let bucket = this.#bucketAt(position);
    if (bucket.changed?.has(rowKey)) return;
    // Keys with the same position stay in one bucket, however large it gets.
    if (
      bucket.bytes > 0 &&
      bucket.bytes + sizeOf(rowKey, header) > bucketBytes &&
      bucket.end - bucket.from > 1
    ) {
      this.#divide(bucket);
      bucket = this.#bucketAt(position);
    }
    this.#addTo(bucket, { position, rowKey, header });
  }

  #addTo(bucket: TrieNode, key: PlacedKey): void {
    this.#bytes -= bucket.memoryBytes;
    bucket.add(key);
    this.#bytes += bucket.memoryBytes;
  }

  #divide(bucket: TrieNode): void {
    const keys = bucket.keys(0);
    const middle = (bucket.from + bucket.end) / 2;
    const [low, high] = [new TrieNode(bucket.from, middle), new TrieNode(middle, bucket.end)];
    this.#clear(bucket);
    bucket.halves = [low, high];
    for (const key of keys) this.#addTo(key.position < middle ? low : high, key);
  }

  #clear(bucket: TrieNode): void {
    this.#bytes -= bucket.memoryBytes;
    bucket.clear();
  }

  #bucketAt(position: number): TrieNode {
    let node = this.#root;
    while (node.halves !== undefined) node = node.halves[position < node.halves[0].end ? 0 : 1];
    return node;
  }

  /**
   * Removes a bucket from the range: the first if it is before the origin, because a scan moves forward, and otherwise the last.
   * Returns false if only the origin's bucket is left.
   */
  shrink(): boolean {
    const first = this.#bucketAt(this.#from);
    const last = this.#bucketAt(this.#end - 1);
    if (first === last) return false;
    if (first.end <= this.#origin) {
      this.#from = first.end;
      this.#clear(first);
    } else {
      this.#end = last.from;
      this.#clear(last);
    }
    assert(this.covers(this.#origin), 'an index keeps the position for which it was made');
    return true;
  }

  /** Yields the keys from a position to the end of the range, in order. The index must not change meanwhile. */
  *keysFrom(position: number): Generator<PlacedKey> {
    assert(this.covers(position), 'an index is read only within its range');
    for (let at = position; at < this.#end;) {
      const bucket = this.#bucketAt(at);
      yield* sortByPosition(bucket.keys(at));
      at = bucket.end;
    }
  }
}

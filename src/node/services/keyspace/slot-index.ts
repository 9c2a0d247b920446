/**
 * The keys of one large slot in scan order, each with the header of its row: an external distribution sort that is done on demand.
 *
 * The index divides the slot's positions into *buckets*, whose keys are sorted only when they are read. A bucket that is wholly in memory
 * is halved when it is full. When memory is short, buckets are *spilled* to a scratch file, and from then on they only grow. A spilled
 * bucket that has become too large to read in one step is *reloaded* when a scan reaches it: its records are added again, which divides
 * it into as many buckets as memory holds. That is over a thousand, so a record is rarely written more than twice.
 *
 * If spilling is impossible, the index narrows its range of positions instead. Its invariant is that it has every key in that range, except
 * during a pass or a reload: either with the header that a pass over storage has read, or marked as changed since the pass began.
 */

import { assert } from '../../../base/assert.ts';
import { murmur3 } from '../../../base/murmur3.ts';
import type { ScratchFile } from '../../../ports/storage.ts';
import { POSITIONS_PER_SLOT } from '../../../ring/slots.ts';
import { type RowKey, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import { Bucket, type ChunkPlace, forEachRecord, readChunk, recordBytesOf } from './index-bucket.ts';

/** A bucket in memory is halved at this size. A spilled one is reloaded at twice the size. */
const bucketBytes = 16 * 1024;
/** A bucket with so few records is read whole, however long its keys are. */
const undividedRecordsMax = 4;
/** The memory of a bucket without its records. */
const bucketOverheadBytes = 160;
/** The most buckets that one page reads. */
const pageBucketsMax = 128;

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

/** A part of an index that can be read at once. */
export interface IndexPart {
  /** The position behind it. */
  readonly end: number;
  /**
   * Yields the keys from a position to the end, in order. The index must not change meanwhile.
   * @throws CodedError if the scratch file is unreadable
   */
  keysFrom(position: number): Iterable<PlacedKey>;
}

/** Keys with the same position stay in one bucket, however large it gets. */
function isDivisible({ from, end }: Bucket): boolean {
  return end - from > 1;
}

function needsReload(bucket: Bucket): boolean {
  const isLarge = bucket.cost > 2 * bucketBytes && bucket.count > undividedRecordsMax;
  return isLarge && bucket.lastChunk !== undefined && isDivisible(bucket);
}

export class SlotIndex {
  readonly slot: number;
  /** The position of hash 0. */
  readonly #slotFrom: number;
  readonly #file: ScratchFile | undefined;
  /** In order and without gaps. */
  readonly #buckets: Bucket[] = [new Bucket(0, POSITIONS_PER_SLOT)];
  /** The buckets with records in memory, by the age of the oldest. */
  readonly #resident: Set<Bucket> = new Set();
  #residentBytes = 0;
  /** The hash of the latest request. It always stays within the range. */
  #origin: number;
  /** The next chunk of the reload in progress. */
  #reloading: ChunkPlace | undefined = undefined;

  constructor(origin: number, file?: ScratchFile) {
    this.slot = Math.floor(origin / POSITIONS_PER_SLOT);
    this.#slotFrom = this.slot * POSITIONS_PER_SLOT;
    this.#origin = origin - this.#slotFrom;
    this.#file = file;
  }

  /** The position behind the range. */
  get end(): number {
    return this.#slotFrom + this.#buckets.at(-1)!.end;
  }

  get memoryBytes(): number {
    return this.#buckets.length * bucketOverheadBytes + this.#residentBytes;
  }

  /** True if spilled keys are gone, so that the index must not be read. */
  get isLost(): boolean {
    return this.#file?.isLost === true;
  }

  covers(position: number): boolean {
    return position >= this.#slotFrom + this.#buckets[0]!.from && position < this.end;
  }

  close(): void {
    this.#file?.close();
  }

  // Adding keys.

  /**
   * Adds a key, unless it is outside the range. A change takes precedence over a header, whichever is added first.
   * @param header undefined to mark the key as changed
   */
  add(rowKey: RowKey, header: Row | undefined): void {
    const hash = scanPositionOf(rowKey) - this.#slotFrom;
    if (!this.covers(this.#slotFrom + hash)) return;
    const at = this.#indexOf(hash);
    if (this.#buckets[at]!.isChanged(rowKey)) return;
    const bucket = this.#withRoom(at, hash, recordBytesOf(rowKey));
    const before = bucket.residentBytes;
    bucket.add(hash, rowKey, header);
    this.#grown(bucket, before);
  }

  #addRecords(records: Uint8Array): void {
    forEachRecord(records, (hash, at, end) => {
      if (this.covers(this.#slotFrom + hash))
        this.#copy(this.#withRoom(this.#indexOf(hash), hash, end - at), records, at, end);
    });
  }

  #copy(bucket: Bucket, records: Uint8Array, at: number, end: number): void {
    const before = bucket.residentBytes;
    bucket.copy(records, at, end);
    this.#grown(bucket, before);
  }

  #grown(bucket: Bucket, bytesBefore: number): void {
    if (bytesBefore === 0) this.#resident.add(bucket);
    this.#residentBytes += bucket.residentBytes - bytesBefore;
  }

  /** Returns the bucket for a new record: the given one, or one of its halves if it is full. */
  #withRoom(index: number, hash: number, bytes: number): Bucket {
    const bucket = this.#buckets[index]!;
    const isFull = bucket.count > 0 && bucket.cost + bytes > bucketBytes;
    if (!isFull || bucket.lastChunk !== undefined || !isDivisible(bucket)) return bucket;
    this.#halve(index);
    return this.#buckets[this.#indexOf(hash)]!;
  }

  /** Replaces a bucket by its halves, which get only the records that are in memory. */
  #halve(index: number): void {
    const bucket = this.#buckets[index]!;
    const middle = (bucket.from + bucket.end) / 2;
    const [low, high] = [new Bucket(bucket.from, middle), new Bucket(middle, bucket.end)];
    this.#buckets.splice(index, 1, low, high);
    this.#forget(bucket, bucket.residentBytes);
    for (const records of bucket.residentRecords())
      forEachRecord(records, (hash, at, end) => this.#copy(hash < middle ? low : high, records, at, end));
  }

  #forget(bucket: Bucket, residentBytes: number): void {
    this.#resident.delete(bucket);
    this.#residentBytes -= residentBytes;
  }

  #indexOf(hash: number): number {
    let low = 0;
    for (let high = this.#buckets.length - 1; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.#buckets[middle]!.end <= hash) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  // Freeing memory.

  /** Frees some memory. Returns false if that is impossible. */
  release(): boolean {
    // Once the buckets themselves take half of the memory, further spills would write ever smaller chunks.
    const hasTooManyBuckets = 2 * this.#residentBytes < this.memoryBytes;
    return hasTooManyBuckets ? this.#narrow() || this.#spill() : this.#spill() || this.#narrow();
  }

  #spill(): boolean {
    const bucket = this.#resident.values().next().value;
    if (bucket === undefined || this.#file === undefined) return false;
    const { residentBytes } = bucket;
    if (!bucket.spill(this.#file)) return false;
    this.#forget(bucket, residentBytes);
    return true;
  }

  /** Removes a bucket from the range: the first if it is before the origin, because a scan moves forward, and otherwise the last. */
  #narrow(): boolean {
    const buckets = this.#buckets;
    if (buckets.length === 1) return false;
    const bucket = buckets[0]!.end <= this.#origin ? buckets.shift()! : buckets.pop()!;
    this.#forget(bucket, bucket.residentBytes);
    assert(this.covers(this.#slotFrom + this.#origin), 'an index keeps the position of its latest request');
    return true;
  }

  // Reading.

  /** Returns the part that begins at a position, or begins a reload and returns undefined. */
  seek(position: number): IndexPart | undefined {
    assert(this.covers(position), 'an index is read only within its range');
    assert(this.#reloading === undefined && !this.isLost, 'only a complete index is read');
    this.#origin = position - this.#slotFrom;
    const first = this.#indexOf(this.#origin);
    const ahead = this.#buckets.slice(first, first + pageBucketsMax);
    const unready = ahead.findIndex(needsReload);
    if (unready === 0) {
      this.#reloading = ahead[0]!.lastChunk;
      // This ensures progress even if memory is so short that the halves are spilled at once.
      this.#halve(first);
      return undefined;
    }
    const ready = unready < 0 ? ahead : ahead.slice(0, unready);
    return { end: this.#slotFrom + ready.at(-1)!.end, keysFrom: (from) => this.#keysOf(ready, from) };
  }

  /**
   * Continues the reload with about so many bytes. Returns true if it is complete.
   * @throws CodedError if the scratch file is unreadable
   */
  reload(bytesMax: number): boolean {
    assert(this.#file !== undefined, 'only a spilled bucket is reloaded');
    for (let bytes = 0; this.#reloading !== undefined && bytes < bytesMax;) {
      const { records, previous, cost } = readChunk(this.#file, this.#reloading);
      this.#addRecords(records);
      this.#reloading = previous;
      bytes += cost;
    }
    return this.#reloading === undefined;
  }

  *#keysOf(buckets: readonly Bucket[], from: number): Generator<PlacedKey> {
    for (const bucket of buckets) {
      for (const { hash, rowKey, header } of bucket.keysFrom(from - this.#slotFrom, this.#file))
        yield { position: this.#slotFrom + hash, rowKey, header };
    }
  }
}

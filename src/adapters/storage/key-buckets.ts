/**
 * Key order for the memory engine. Keys are listed by two-byte prefix. A bucket is sorted on its first range read and
 * keeps the result; later ones merge in new keys and skip deleted ones, so writes never pay for ordering.
 */

import { assert } from '../../base/assert.ts';
import type { ByteString } from '../../base/bytes.ts';
import { countBelow } from '../../engine/ordered-keys.ts';
import { type RangeQuery, SAMPLE_GAP_ROWS_MIN, type StorageEntry } from '../../ports/storage.ts';

/** Rows that can be read in key order: those of the engine, or of a snapshot. */
export interface OrderedRows {
  /** Returns the keys of a bucket in order. They may include keys without a row. */
  keysOf(bucket: number): readonly ByteString[];
  rowOf(key: ByteString): Uint8Array | undefined;
}

/** Returns true if the key exists. */
export type KeyExists = (key: ByteString) => boolean;

/** The keys with one two-byte prefix, which for row keys is the slot. */
export class KeyBucket {
  /** Sorted keys; may include deleted ones. */
  #sorted: ByteString[] = [];
  /** Keys added since the last sort; may include deleted ones and duplicates. */
  #added: ByteString[] = [];
  /** The number of live keys. */
  size = 0;

  keyAdded(key: ByteString, exists: KeyExists): void {
    this.size++;
    this.#added.push(key);
    // Bound the lists when keys churn and no range read prunes them.
    if (this.#sorted.length + this.#added.length > this.size * 2 + 64) this.keys(exists);
  }

  /** Returns the key at a fraction, from 0 to below 1, of the lists as they are. It may have been deleted. */
  keyAt(fraction: number): ByteString {
    const at = Math.floor(fraction * (this.#sorted.length + this.#added.length));
    return this.#sorted[at] ?? this.#added[at - this.#sorted.length]!;
  }

  /** Returns the keys in order. The array never changes. */
  keys(exists: KeyExists): readonly ByteString[] {
    if (this.#added.length > 0) {
      this.#sorted = mergeSorted(this.#sorted, this.#added.sort(compareText));
      this.#added = [];
    }
    if (this.#sorted.length > this.size) this.#sorted = this.#sorted.filter(exists);
    return this.#sorted;
  }
}

function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

/** Merges two sorted lists, removing duplicates. */
function mergeSorted(a: readonly ByteString[], b: readonly ByteString[]): ByteString[] {
  const out: ByteString[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const key = j === b.length || (i < a.length && a[i]! <= b[j]!) ? a[i++]! : b[j++]!;
    if (out.length === 0 || out[out.length - 1] !== key) out.push(key);
  }
  return out;
}

/** Returns the key's two-byte prefix. A missing byte counts as 0, which preserves the order. */
export function bucketOf(key: ByteString): number {
  return (key.charCodeAt(0) << 8) | key.charCodeAt(1);
}

export function readRange(rows: OrderedRows, query: RangeQuery): StorageEntry[] {
  const { from, to, limit, bytesMax = Number.POSITIVE_INFINITY } = query;
  assert(limit >= 1 && limit <= 10_000, 'a range asks for 1 to 10,000 entries');
  const entries: StorageEntry[] = [];
  const first = bucketOf(from);
  const last = bucketOf(to);
  let bytes = 0;
  for (let bucket = first; bucket <= last; bucket++) {
    const keys = rows.keysOf(bucket);
    for (let i = bucket === first ? countBelow(keys, from) : 0; i < keys.length; i++) {
      const key = keys[i]!;
      if (key >= to) break;
      const value = rows.rowOf(key);
      if (value === undefined) continue;
      entries.push({ key, value });
      bytes += value.length;
      if (entries.length === limit || bytes >= bytesMax) return entries;
    }
  }
  return entries;
}

/** See `Storage.sampleKeys`. It sorts no bucket. */
export function sampleKeys(buckets: readonly (KeyBucket | undefined)[], countMax: number): ByteString[] {
  const used = buckets.filter((bucket) => bucket !== undefined);
  const total = used.reduce((sum, { size }) => sum + size, 0);
  const gap = Math.max(SAMPLE_GAP_ROWS_MIN, Math.ceil(total / countMax));
  const keys: ByteString[] = [];
  let row = gap - 1;
  for (const bucket of used) {
    for (; row < bucket.size; row += gap) keys.push(bucket.keyAt(row / bucket.size));
    row -= bucket.size;
  }
  return keys;
}

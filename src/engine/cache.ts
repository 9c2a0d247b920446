/**
 * A bounded two-generation cache, which approximates LRU without a linked list. Inserts and hits go to the
 * young generation. When that reaches half the capacity, it becomes the old generation, and the previous old
 * one is dropped.
 */

/** Estimated memory overhead per entry. */
const entryOverheadBytes = 150;

let filesOpened = 0;

/** Returns a unique base for a file's cache keys. Callers add an offset below 2^26. */
export function cacheBaseOfFile(): number {
  return ++filesOpened * 2 ** 26;
}

/**
 * A cache admission filter: a direct-mapped table of recently requested hashes. Caching an item costs as much
 * as rereading it from the page cache, which is wasted under random access, so only repeated requests are
 * admitted.
 */
export class AdmissionFilter {
  readonly #hashes: Int32Array;

  /** @param count the approximate number of hashes to remember */
  constructor(count: number) {
    this.#hashes = new Int32Array(2 ** Math.floor(Math.log2(1 + count)));
  }

  /** Records an access, and returns true if the 32-bit hash was seen recently. */
  isRepeat(hash: number): boolean {
    const at = hash & (this.#hashes.length - 1);
    if (this.#hashes[at] === (hash | 0)) return true;
    this.#hashes[at] = hash;
    return false;
  }

  forget(hash: number): void {
    const at = hash & (this.#hashes.length - 1);
    if (this.#hashes[at] === (hash | 0)) this.#hashes[at] = 0;
  }
}

interface CacheEntry<V> {
  readonly value: V;
  readonly bytes: number;
}

export class Cache<K, V> {
  readonly #halfMax: number;
  readonly admission: AdmissionFilter;
  #recent = new Map<K, CacheEntry<V>>();
  #old = new Map<K, CacheEntry<V>>();
  #recentBytes = 0;
  #oldBytes = 0;

  /** @param bytesPerEntry the typical size of an entry */
  constructor(bytesMax: number, bytesPerEntry: number) {
    this.#halfMax = bytesMax / 2;
    this.admission = new AdmissionFilter(bytesMax / bytesPerEntry);
  }

  get bytes(): number {
    return this.#recentBytes + this.#oldBytes;
  }

  get(key: K): V | undefined {
    const recent = this.#recent.get(key);
    if (recent !== undefined) return recent.value;
    const old = this.#old.get(key);
    if (old === undefined) return undefined;
    this.delete(key);
    this.#add(key, old);
    return old.value;
  }

  /** @param bytes the value's size in memory. Values of an eighth of the capacity or more are not cached */
  put(key: K, value: V, bytes: number): void {
    this.delete(key);
    if (bytes < this.#halfMax / 4) this.#add(key, { value, bytes: bytes + entryOverheadBytes });
  }

  delete(key: K): void {
    if (this.bytes === 0) return;
    const recent = this.#recent.get(key);
    if (recent !== undefined) {
      this.#recentBytes -= recent.bytes;
      this.#recent.delete(key);
    }
    const old = this.#old.get(key);
    if (old !== undefined) {
      this.#oldBytes -= old.bytes;
      this.#old.delete(key);
    }
  }

  #add(key: K, entry: CacheEntry<V>): void {
    this.#recent.set(key, entry);
    this.#recentBytes += entry.bytes;
    if (this.#recentBytes < this.#halfMax) return;
    this.#old = this.#recent;
    this.#oldBytes = this.#recentBytes;
    this.#recent = new Map();
    this.#recentBytes = 0;
  }
}

/**
 * A bounded cache in two generations. What is put in or used goes to the young one; when that holds half of what is allowed, it
 * becomes the old one, and what was left in the old one is forgotten. So what was used lately stays, for the cost of a Map and
 * no list to keep in order.
 */

/** Memory of an entry beside what it holds: an estimate. */
const entryBytes = 150;

let filesOpened = 0;

/** A number to which places up to 2^26 are added to name parts of a file in a cache: another for each opened file. */
export function cacheBaseOfFile(): number {
  return ++filesOpened * 2 ** 26;
}

/**
 * Hashes of what was asked for lately: each takes the place of an earlier one. To keep something costs as much as to read it once more
 * from the memory of the system, so it is for nothing if many things are asked for at random: only what is asked for again is kept.
 */
export class AskedLately {
  readonly #hashes: Int32Array;

  /** @param count how many are remembered, about */
  constructor(count: number) {
    this.#hashes = new Int32Array(2 ** Math.floor(Math.log2(1 + count)));
  }

  /** Whether it was asked for lately; from now on it was. @param hash of 32 bits */
  isAgain(hash: number): boolean {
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

interface Kept<V> {
  readonly value: V;
  readonly bytes: number;
}

export class Cache<K, V> {
  readonly #halfMax: number;
  readonly asked: AskedLately;
  #young = new Map<K, Kept<V>>();
  #old = new Map<K, Kept<V>>();
  #youngBytes = 0;
  #oldBytes = 0;

  /** @param bytesEach of what is put in, about */
  constructor(bytesMax: number, bytesEach: number) {
    this.#halfMax = bytesMax / 2;
    this.asked = new AskedLately(bytesMax / bytesEach);
  }

  get bytes(): number {
    return this.#youngBytes + this.#oldBytes;
  }

  get(key: K): V | undefined {
    const young = this.#young.get(key);
    if (young !== undefined) return young.value;
    const old = this.#old.get(key);
    if (old === undefined) return undefined;
    this.delete(key);
    this.#add(key, old);
    return old.value;
  }

  /** @param bytes what the value takes in memory; one that takes an eighth of the cache or more is not kept */
  put(key: K, value: V, bytes: number): void {
    this.delete(key);
    if (bytes < this.#halfMax / 4) this.#add(key, { value, bytes: bytes + entryBytes });
  }

  delete(key: K): void {
    if (this.bytes === 0) return;
    const young = this.#young.get(key);
    if (young !== undefined) {
      this.#youngBytes -= young.bytes;
      this.#young.delete(key);
    }
    const old = this.#old.get(key);
    if (old !== undefined) {
      this.#oldBytes -= old.bytes;
      this.#old.delete(key);
    }
  }

  #add(key: K, kept: Kept<V>): void {
    this.#young.set(key, kept);
    this.#youngBytes += kept.bytes;
    if (this.#youngBytes < this.#halfMax) return;
    this.#old = this.#young;
    this.#oldBytes = this.#youngBytes;
    this.#young = new Map();
    this.#youngBytes = 0;
  }
}

/**
 * The row cache: rows recently read from the tree, in two generations as in `cache.ts`. Keys and values are
 * stored in byte pages under a hash index, because an object per row would add CPU cache misses and garbage
 * collection work.
 *
 * Pages are append-only, so views of them remain valid. A deleted entry's space is reclaimed when its
 * generation is dropped.
 */

import { type ByteString, isTextAt, readU32, writeU32 } from '../base/bytes.ts';
import type { PackedKey } from '../base/packed-key.ts';
import { RowIndex } from '../base/row-index.ts';
import { AdmissionFilter } from './cache.ts';
import { PRELOAD_KEYS_MAX, preloadBytes } from './preload.ts';

/** An entry is key length, value length, key and value, aligned to 8 bytes. */
const entryHeaderBytes = 8;
const pageBytesMax = 256 * 1024;
/** An entry id is its 1-based page number, followed by this many bits of offset (in units of 8 bytes). */
const offsetBits = 15;
const pagesMax = 2 ** (31 - offsetBits) - 1;
/** The length of an entry is unknown until its first cache line has arrived. */
const preloadedEntryBytes = 160;
const preloaded = new Int32Array(PRELOAD_KEYS_MAX);

class Generation {
  readonly #index: RowIndex = new RowIndex();
  readonly #pages: Uint8Array[] = [];
  readonly #pageBytes: number;
  #pagesBytes = 0;
  /** Bytes used in the last page. */
  #used = 0;

  constructor(pageBytes: number) {
    this.#pageBytes = pageBytes;
  }

  get bytes(): number {
    return this.#pages.length === 0 ? 0 : this.#pagesBytes + this.#index.bytes;
  }

  get hasAllPages(): boolean {
    return this.#pages.length === pagesMax;
  }

  /** Returns the entry id of a key, or 0. */
  find(key: ByteString, hash: number): number {
    const index = this.#index;
    for (let entry = index.find(hash); entry !== 0; entry = index.find(hash, entry)) {
      const page = this.#pageOf(entry);
      const at = offsetOf(entry);
      if (readU32(page, at) === key.length && isTextAt(page, at + entryHeaderBytes, key)) return entry;
    }
    return 0;
  }

  preload(hashes: Int32Array, count: number): void {
    if (this.#index.count === 0) return;
    for (let i = 0; i < count; i++) preloaded[i] = this.#index.find(hashes[i]!);
    for (let i = 0; i < count; i++) {
      const entry = preloaded[i]!;
      if (entry !== 0) preloadBytes(this.#pageOf(entry), offsetOf(entry), preloadedEntryBytes);
    }
  }

  valueOf(entry: number): Uint8Array {
    const page = this.#pageOf(entry);
    const at = offsetOf(entry);
    return new Uint8Array(page.buffer, at + entryHeaderBytes + readU32(page, at), readU32(page, at + 4));
  }

  /** Adds a key that is not present, and returns its entry id. */
  add(key: ByteString, hash: number, value: Uint8Array): number {
    const bytes = (entryHeaderBytes + key.length + value.length + 7) & ~7;
    let page = this.#pages.at(-1);
    if (page === undefined || this.#used + bytes > page.length) {
      page = new Uint8Array(Math.max(this.#pageBytes, bytes));
      this.#pages.push(page);
      this.#pagesBytes += page.length;
      this.#used = 0;
    }
    const at = this.#used;
    this.#used += bytes;
    writeU32(page, at, key.length);
    writeU32(page, at + 4, value.length);
    for (let i = 0; i < key.length; i++) page[at + entryHeaderBytes + i] = key.charCodeAt(i);
    page.set(value, at + entryHeaderBytes + key.length);
    const entry = (this.#pages.length << offsetBits) | (at >>> 3);
    this.#index.insert(hash, entry);
    return entry;
  }

  delete(key: ByteString, hash: number): void {
    const entry = this.find(key, hash);
    if (entry !== 0) this.#index.remove(hash, entry);
  }

  #pageOf(entry: number): Uint8Array {
    return this.#pages[(entry >>> offsetBits) - 1]!;
  }
}

function offsetOf(entry: number): number {
  return (entry & ((1 << offsetBits) - 1)) << 3;
}

export class RowCache {
  readonly #keys: PackedKey;
  readonly #halfMax: number;
  readonly #pageBytes: number;
  readonly #admission: AdmissionFilter;
  #recent: Generation;
  #old: Generation;

  constructor(bytesMax: number, keys: PackedKey) {
    this.#keys = keys;
    this.#halfMax = bytesMax / 2;
    this.#pageBytes = Math.min(pageBytesMax, Math.ceil(bytesMax / 16));
    this.#admission = new AdmissionFilter(bytesMax / 1024);
    this.#recent = new Generation(this.#pageBytes);
    this.#old = new Generation(this.#pageBytes);
  }

  get bytes(): number {
    return this.#recent.bytes + this.#old.bytes;
  }

  get(key: ByteString): Uint8Array | undefined {
    const hash = this.#keys.hashOf(key);
    const recent = this.#recent.find(key, hash);
    if (recent !== 0) return this.#recent.valueOf(recent);
    const old = this.#old.find(key, hash);
    return old === 0 ? undefined : this.#add(key, hash, this.#old.valueOf(old));
  }

  /** Reads the memory that `get` usually needs for several keys; see `preload.ts`. */
  preload(hashes: Int32Array, count: number): void {
    this.#recent.preload(hashes, count);
  }

  /**
   * Caches a row that is not present, if it was requested recently and is smaller than an eighth of the
   * cache.
   * @returns the cached copy, if admitted
   */
  offer(key: ByteString, value: Uint8Array): Uint8Array | undefined {
    const hash = this.#keys.hashOf(key);
    if (!this.#admission.isRepeat(hash) || key.length + value.length >= this.#halfMax / 4) return undefined;
    return this.#add(key, hash, value);
  }

  /**
   * Invalidates a written key and resets its access history, so that read-modify-write workloads do not fill
   * the cache.
   */
  delete(key: ByteString, hash: number = this.#keys.hashOf(key)): void {
    this.#admission.forget(hash);
    this.#recent.delete(key, hash);
    this.#old.delete(key, hash);
  }

  clear(): void {
    this.#recent = new Generation(this.#pageBytes);
    this.#old = new Generation(this.#pageBytes);
  }

  #add(key: ByteString, hash: number, value: Uint8Array): Uint8Array {
    if (this.#recent.bytes >= this.#halfMax || this.#recent.hasAllPages) {
      this.#old = this.#recent;
      this.#recent = new Generation(this.#pageBytes);
    }
    return this.#recent.valueOf(this.#recent.add(key, hash, value));
  }
}

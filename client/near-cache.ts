/**
 * The near cache: an in-process LRU cache of values, bounded by entry count and by bytes.
 *
 * Nodes send invalidation messages (`CLIENT TRACKING`). A read that overlaps an invalidation is not cached,
 * and a lost connection clears the cache. A write through this client invalidates its key both before it is
 * sent and after it completes.
 *
 * Even if an invalidation is missed, staleness is bounded by the TTL. An entry's age is measured on the
 * monotonic clock from the moment its read was sent.
 */

/** Settings of the in-process LRU cache for `get`. Nodes invalidate its entries when keys change. */
export interface NearCacheOptions {
  /** Maximum number of entries. A cached absence of a key counts as one. */
  readonly entriesMax: number;
  /** Approximate maximum size of all keys and values, in bytes. A larger value is not cached. */
  readonly bytesMax: number;
  /**
   * Maximum age of a cached value, in milliseconds. It bounds staleness if an invalidation is missed. Default
   * 60,000.
   */
  readonly ttlMs?: number | undefined;
  /** Whether nodes send invalidation messages when cached keys change. Default true. */
  readonly tracking?: boolean | undefined;
}

const ttlMsDefault = 60_000;

interface Entry {
  /** Null if the key does not exist. */
  readonly value: Uint8Array | null;
  readonly sentAt: number;
  readonly bytes: number;
}

/** An in-flight read whose result may be cached. */
export interface PendingRead {
  readonly key: string;
  readonly sentAt: number;
  /** The result, if other reads may share it. */
  readonly result: Promise<Uint8Array | null> | undefined;
  /** True if a write overlapped the read. Its result is then neither cached nor shared with later reads. */
  isInvalidated: boolean;
}

const entryOverheadBytes = 64;

export class NearCache {
  readonly #options: NearCacheOptions;
  readonly #ttlMs: number;
  readonly #now: () => number;
  /** In LRU order, least recently used first. */
  readonly #entries: Map<string, Entry> = new Map();
  readonly #pending: Map<string, PendingRead[]> = new Map();
  #bytes = 0;

  /** @param now returns milliseconds on the monotonic clock */
  constructor(options: NearCacheOptions, now: () => number) {
    this.#options = options;
    this.#ttlMs = options.ttlMs ?? ttlMsDefault;
    this.#now = now;
  }

  get entries(): number {
    return this.#entries.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Returns the cached bytes (do not modify them), null if the key is cached as absent, or undefined on a
   * miss.
   */
  get(key: string): Uint8Array | null | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    if (this.#now() - entry.sentAt >= this.#ttlMs) {
      this.#drop(key, entry);
      return undefined;
    }
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    return entry.value;
  }

  /**
   * Returns the result of an in-flight read of the key that is still valid and was sent less than the TTL
   * ago.
   */
  inFlightRead(key: string): Promise<Uint8Array | null> | undefined {
    const time = this.#now();
    return this.#pending.get(key)?.find(({ sentAt, isInvalidated, result }) => {
      return result !== undefined && !isInvalidated && time - sentAt < this.#ttlMs;
    })?.result;
  }

  /** Registers a read that starts now. Must be followed by `finish`. */
  begin(key: string, fetchValue?: () => Promise<Uint8Array | null>): PendingRead {
    const read: PendingRead = { key, sentAt: this.#now(), result: fetchValue?.(), isInvalidated: false };
    const list = this.#pending.get(key);
    if (list === undefined) this.#pending.set(key, [read]);
    else list.push(read);
    return read;
  }

  /** Completes a read and caches `value`. Pass undefined if the read failed or must not be cached. */
  finish(read: PendingRead, value: Uint8Array | null | undefined): void {
    const { key, sentAt } = read;
    const list = this.#pending.get(key)!;
    list.splice(list.indexOf(read), 1);
    if (list.length === 0) this.#pending.delete(key);
    if (value === undefined || read.isInvalidated) return;
    const old = this.#entries.get(key);
    if (old !== undefined) {
      if (old.sentAt > sentAt) return;
      this.#drop(key, old);
    }
    const bytes = key.length * 2 + (value?.length ?? 0) + entryOverheadBytes;
    const { entriesMax, bytesMax } = this.#options;
    if (bytes > bytesMax || entriesMax < 1 || this.#now() - sentAt >= this.#ttlMs) return;
    // Copy the bytes, which are a view into a larger receive buffer.
    this.#entries.set(key, { value: value === null ? null : new Uint8Array(value), sentAt, bytes });
    this.#bytes += bytes;
    for (const [oldest, entry] of this.#entries) {
      if (this.#entries.size <= entriesMax && this.#bytes <= bytesMax) break;
      this.#drop(oldest, entry);
    }
  }

  /** Drops the entry of a key and invalidates its in-flight reads. */
  invalidate(key: string): void {
    const entry = this.#entries.get(key);
    if (entry !== undefined) this.#drop(key, entry);
    for (const read of this.#pending.get(key) ?? []) read.isInvalidated = true;
  }

  /** Drops all entries and invalidates all in-flight reads. */
  clear(): void {
    this.#entries.clear();
    this.#bytes = 0;
    for (const reads of this.#pending.values()) for (const read of reads) read.isInvalidated = true;
  }

  #drop(key: string, entry: Entry): void {
    this.#entries.delete(key);
    this.#bytes -= entry.bytes;
  }
}

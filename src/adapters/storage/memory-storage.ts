/**
 * The memory engine: an in-memory store or, with a limit and an eviction policy, a cache.
 *
 * Rows are stored in slabs (`byte-arena.ts`). A hash index (`src/base/row-index.ts`) maps a key to a row
 * number, and a table (`row-table.ts`) maps that to the record. A random `get` is bound by memory latency,
 * and touches three cache lines: index, table and record. None of these structures has a heap object per row.
 *
 * For range reads, keys are also listed per slot. A slot is sorted on its first range read and keeps the
 * result; later ones merge in new keys and skip deleted ones, so writes never pay for ordering.
 *
 * Eviction uses Redis's sampling (`eviction.ts`). `done` is always called before `write` returns.
 */

import { assert } from '../../base/assert.ts';
import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { PackedKey } from '../../base/packed-key.ts';
import { RowIndex } from '../../base/row-index.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Random } from '../../ports/random.ts';
import type {
  Durability,
  RangeQuery,
  Storage,
  StorageEntry,
  StorageStats,
  StorageUsage,
  StorageWrite,
} from '../../ports/storage.ts';
import { ByteArena } from './byte-arena.ts';
import { type EvictionPolicy, Evictor, tickMs } from './eviction.ts';
import { RowTable } from './row-table.ts';

export interface MemoryStorageOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** The limit on keys, values and their overhead, in bytes; 0 (the default) for none. */
  readonly memoryBytesMax?: number;
  /** What happens at the limit: `none` (the default) rejects writes; `lru` and `lfu` evict rows. */
  readonly evictionPolicy?: EvictionPolicy;
}

/**
 * Memory overhead per row: the record header, the index and table entries (just after both have doubled), and
 * the key in its slot's list. Measured with `process.memoryUsage` on 10^6 rows spread over all slots.
 */
export const rowOverheadBytes = 140;

/** The first byte of metadata keys, which are never evicted. */
const metaCode = 0xff;

/** Returns true if the key exists. */
type KeyExists = (key: ByteString) => boolean;

/** The keys with one two-byte prefix, which for row keys is the slot. */
class KeyGroup {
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

  /** Returns the keys in order. */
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

/** Index of the first key not less than `from`. */
function lowerBound(keys: readonly ByteString[], from: ByteString): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys[middle]! < from) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the key's two-byte prefix. A missing byte counts as 0, which preserves the order. */
function groupOf(key: ByteString): number {
  return (key.charCodeAt(0) << 8) | key.charCodeAt(1);
}

function costOf(key: ByteString, valueLength: number): number {
  return key.length + valueLength + rowOverheadBytes;
}

export class MemoryStorage implements Storage, StorageUsage {
  readonly engine = 'memory';
  readonly durable = false;
  readonly evicts: boolean;
  onEvicted: ((key: ByteString) => void) | undefined = undefined;
  readonly #clock: Clock;
  readonly #bytesMax: number;
  readonly #policy: EvictionPolicy;
  /** The key being looked up. */
  readonly #key: PackedKey;
  readonly #index = new RowIndex();
  readonly #table: RowTable;
  readonly #arena: ByteArena;
  readonly #evictor: Evictor;
  readonly #exists: KeyExists = (key) => this.#find(key) !== 0;
  /** The time of tick 0. */
  readonly #origin: number;
  readonly #groups: (KeyGroup | undefined)[] = new Array(65_536).fill(undefined);
  #bytes = 0;
  /** The part of `#bytes` that cannot be evicted. */
  #metaBytes = 0;
  #evictions = 0;
  #commits = 0;
  /** The last batch did not fit. */
  #full = false;
  #closed = false;

  constructor(options: MemoryStorageOptions) {
    this.#clock = options.clock;
    this.#bytesMax = options.memoryBytesMax ?? 0;
    this.#policy = options.evictionPolicy ?? 'none';
    this.evicts = this.#policy !== 'none';
    this.#key = new PackedKey(options.random.u32(), options.random.u32());
    this.#table = new RowTable(this.#policy === 'lfu');
    this.#arena = new ByteArena(this.#table);
    this.#evictor = new Evictor(this.#table, this.#policy, options.random);
    this.#origin = options.clock.monotonic();
  }

  get(key: ByteString, isBrief = false): Uint8Array | undefined {
    const row = this.#find(key);
    if (row === 0) return undefined;
    this.#evictor.touch(row, this.#now());
    return this.#arena.value(row, isBrief);
  }

  sizeOf(key: ByteString): number {
    const row = this.#find(key);
    return row === 0 ? 0 : this.#arena.valueLength(row);
  }

  write(batch: readonly StorageWrite[], _durability: Durability, done: (error?: CodedError) => void): void {
    assert(!this.#closed, 'nothing is written to a closed engine');
    if (this.#bytesMax > 0) {
      const rejection = this.#checkCapacity(batch);
      this.#full = rejection !== undefined;
      if (rejection !== undefined) {
        done(rejection);
        return;
      }
    }
    const now = this.#now();
    for (const { key, value } of batch) {
      if (value === undefined) this.#delete(key);
      else this.#put(key, value, now);
    }
    this.#afterWrite(now);
    done();
  }

  put(key: ByteString, value: Uint8Array): boolean {
    assert(!this.#closed, 'nothing is written to a closed engine');
    if (this.#bytesMax > 0 && this.#checkCapacity([{ key, value }]) !== undefined) return false;
    const now = this.#now();
    this.#put(key, value, now);
    this.#afterWrite(now);
    return true;
  }

  #afterWrite(now: number): void {
    if (this.#bytesMax > 0 && this.#bytes > this.#bytesMax) this.#evict(now);
    this.#arena.compact();
    this.#commits++;
  }

  range(
    query: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void {
    const { from, to, limit, bytesMax = Number.POSITIVE_INFINITY } = query;
    assert(limit >= 1 && limit <= 10_000, 'a range asks for 1 to 10,000 entries');
    const entries: StorageEntry[] = [];
    const first = groupOf(from);
    const last = groupOf(to);
    let bytes = 0;
    let isFull = false;
    for (let at = first; at <= last && !isFull; at++) {
      const group = this.#groups[at];
      if (group === undefined || group.size === 0) continue;
      const keys = group.keys(this.#exists);
      for (let i = at === first ? lowerBound(keys, from) : 0; i < keys.length; i++) {
        const key = keys[i]!;
        if (key >= to || isFull) break;
        const row = this.#find(key);
        if (row === 0) continue;
        const value = this.#arena.value(row);
        entries.push({ key, value });
        bytes += value.length;
        isFull = entries.length === limit || bytes >= bytesMax;
      }
    }
    done(undefined, entries);
  }

  figures(): StorageStats {
    return {
      bytesMemory: this.#bytes,
      bytesDisk: 0,
      evictions: this.#evictions,
      commits: this.#commits,
      syncs: 0,
      full: this.#full,
    };
  }

  close(done: (error?: CodedError) => void): void {
    this.#closed = true;
    this.#groups.fill(undefined);
    this.#index.clear();
    this.#table.clear();
    this.#arena.clear();
    this.#evictor.clear();
    done();
  }

  idleSeconds(key: ByteString): number | undefined {
    const row = this.#find(key);
    return row === 0 ? undefined : Math.floor((this.#evictor.idle(row, this.#now()) * tickMs) / 1000);
  }

  /** Returns undefined unless the policy is `lfu`. */
  frequency(key: ByteString): number | undefined {
    if (this.#policy !== 'lfu') return undefined;
    const row = this.#find(key);
    return row === 0 ? undefined : this.#evictor.counterDecayed(row, this.#now());
  }

  /** The arena's size, including garbage not compacted yet. For statistics and tests. */
  get arenaBytes(): number {
    return this.#arena.bytes;
  }

  /** Returns the key's row number, or 0. Leaves the key and its hash in `#key`. */
  #find(key: ByteString): number {
    const wanted = this.#key;
    wanted.read(key);
    let row = this.#index.find(wanted.hash);
    while (row !== 0 && !this.#arena.isKey(row, wanted)) row = this.#index.find(wanted.hash, row);
    return row;
  }

  /** The time in ticks, a 32-bit integer. */
  #now(): number {
    return (((this.#clock.coarse?.() ?? this.#clock.monotonic()) - this.#origin) / tickMs) | 0;
  }

  #put(key: ByteString, value: Uint8Array, now: number): void {
    const at = groupOf(key);
    const meta = at >>> 8 === metaCode;
    let row = this.#find(key);
    const isNew = row === 0;
    let change: number;
    if (isNew) {
      row = this.#table.add();
      this.#index.insert(this.#key.hash, row);
      this.#evictor.add(row, now, this.#policy !== 'none' && !meta);
      change = costOf(key, value.length);
    } else {
      change = value.length - this.#arena.valueLength(row);
      this.#evictor.touch(row, now);
    }
    if (isNew || !this.#arena.replace(row, value)) {
      if (!isNew) this.#arena.release(row);
      this.#arena.insert(row, this.#key, value);
    }
    this.#bytes += change;
    if (meta) this.#metaBytes += change;
    if (!isNew) return;
    // Do this last, because it may look up other keys and overwrite `#key`.
    const group = this.#groups[at] ?? new KeyGroup();
    this.#groups[at] = group;
    group.keyAdded(key, this.#exists);
  }

  #delete(key: ByteString): void {
    const at = groupOf(key);
    const row = this.#find(key);
    const group = this.#groups[at];
    if (group === undefined || row === 0) return;
    group.size--;
    if (group.size === 0) this.#groups[at] = undefined;
    const cost = costOf(key, this.#arena.valueLength(row));
    this.#bytes -= cost;
    if (at >>> 8 === metaCode) this.#metaBytes -= cost;
    this.#evictor.remove(row);
    this.#arena.release(row);
    this.#index.remove(this.#key.hash, row);
    this.#table.remove(row);
  }

  #evict(now: number): void {
    while (this.#bytes > this.#bytesMax) {
      const row = this.#evictor.choose(now);
      if (row === 0) return;
      const key = this.#arena.key(row);
      this.#delete(key);
      this.#evictions++;
      this.onEvicted?.(key);
    }
  }

  /** Returns an error if the batch would exceed the limit and eviction cannot make room. */
  #checkCapacity(batch: readonly StorageWrite[]): CodedError | undefined {
    let puts = 0;
    for (const { key, value } of batch) if (value !== undefined) puts += costOf(key, value.length);
    const pinnedBytes = this.#policy === 'none' ? this.#bytes : this.#metaBytes;
    if (puts === 0 || pinnedBytes + puts <= this.#bytesMax) return undefined;
    const growth = this.#growth(batch);
    if (growth <= 0 || pinnedBytes + growth <= this.#bytesMax) return undefined;
    return new CodedError(
      'storage-full',
      'fail',
      `memory is full: ${this.#bytes} of ${this.#bytesMax} bytes are used and the write needs ${growth} more; ` +
        'delete keys, raise memoryBytesMax, or set an eviction policy (lru, lfu)',
    );
  }

  /** Returns exactly how much the batch increases the non-evictable bytes. A slow path. */
  #growth(batch: readonly StorageWrite[]): number {
    const finalCosts = new Map<ByteString, number>();
    for (const { key, value } of batch) {
      finalCosts.set(key, value === undefined ? 0 : costOf(key, value.length));
    }
    let growth = 0;
    for (const [key, cost] of finalCosts) {
      const counted = this.#policy === 'none' || key.charCodeAt(0) === metaCode;
      const row = counted ? this.#find(key) : 0;
      growth += cost - (row === 0 ? 0 : costOf(key, this.#arena.valueLength(row)));
    }
    return growth;
  }
}

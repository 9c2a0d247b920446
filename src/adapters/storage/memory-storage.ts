/**
 * The memory engine: an in-memory store or, with a limit and an eviction policy, a cache.
 *
 * Rows are stored in slabs (`byte-arena.ts`). A hash index (`src/base/row-index.ts`) maps a key to a row
 * number, and a table (`row-table.ts`) maps that to the record. A random `get` is bound by memory latency,
 * and touches three cache lines: index, table and record. None of these structures has a heap object per row.
 *
 * For range reads, keys are also listed per slot (`key-groups.ts`). Eviction uses Redis's sampling (`eviction.ts`).
 * `done` is always called before `write` returns.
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
  StorageSnapshot,
  StorageStats,
  StorageUsage,
  StorageWrite,
} from '../../ports/storage.ts';
import { ByteArena } from './byte-arena.ts';
import { type EvictionPolicy, Evictor, tickMs } from './eviction.ts';
import { groupOf, type KeyExists, KeyGroup, type OrderedRows, readRange } from './key-groups.ts';
import { MemorySnapshot } from './memory-snapshot.ts';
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

const noKeys: readonly ByteString[] = [];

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
  readonly #ordered: OrderedRows = {
    keysOf: (group) => this.#groups[group]?.keys(this.#exists) ?? noKeys,
    rowOf: (key) => {
      const row = this.#find(key);
      return row === 0 ? undefined : this.#arena.value(row);
    },
  };
  readonly #snapshots: Set<MemorySnapshot> = new Set();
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

  bytesFree(): number {
    if (this.#bytesMax === 0 || this.evicts) return Number.POSITIVE_INFINITY;
    let free = this.#bytesMax - this.#bytes;
    // Snapshots are given up to make room.
    for (const { bytes } of this.#snapshots) free += bytes;
    return free;
  }

  growthOf(key: ByteString, valueLength: number): number {
    const row = this.#find(key);
    return row === 0 ? costOf(key, valueLength) : valueLength - this.#arena.valueLength(row);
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
      if (this.#snapshots.size > 0) this.#preserve(key);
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
    if (this.#snapshots.size > 0) this.#preserve(key);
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
    done(undefined, readRange(this.#ordered, query));
  }

  snapshot(): StorageSnapshot {
    const snapshot = new MemorySnapshot(this.#ordered, () => {
      this.#snapshots.delete(snapshot);
      this.#charge(snapshot, -snapshot.bytes);
    });
    this.#snapshots.add(snapshot);
    return snapshot;
  }

  /** Call before a key is written or deleted. An evicted row is not preserved. */
  #preserve(key: ByteString): void {
    for (const snapshot of this.#snapshots) {
      const preImage = snapshot.preserve(key);
      if (preImage !== undefined) this.#charge(snapshot, costOf(key, preImage.length));
    }
  }

  /** Counts pre-images towards the memory limit. */
  #charge(snapshot: MemorySnapshot, bytes: number): void {
    snapshot.bytes += bytes;
    this.#bytes += bytes;
    this.#metaBytes += bytes;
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
    for (const snapshot of this.#snapshots) snapshot.close();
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

  /** Returns an error if the batch would exceed the limit, and neither eviction nor giving up snapshots makes room. */
  #checkCapacity(batch: readonly StorageWrite[]): CodedError | undefined {
    let puts = 0;
    for (const { key, value } of batch) if (value !== undefined) puts += costOf(key, value.length);
    const pinnedBytes = this.#policy === 'none' ? this.#bytes : this.#metaBytes;
    if (puts === 0 || pinnedBytes + puts <= this.#bytesMax) return undefined;
    const growth = this.#growth(batch);
    if (growth <= 0 || pinnedBytes + growth <= this.#bytesMax) return undefined;
    const snapshot = [...this.#snapshots].find(({ bytes }) => bytes > 0);
    if (snapshot !== undefined) {
      snapshot.fail(new CodedError('storage-full', 'none', 'memory is full, so the snapshot was given up'));
      return this.#checkCapacity(batch);
    }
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

/**
 * The memory engine.
 *
 * Rows are stored in slabs (`byte-arena.ts`). A hash index (`src/base/row-index.ts`) maps a key to a row
 * number, and a table (`row-table.ts`) maps that to the record. A random `get` is bound by memory latency,
 * and touches three cache lines: index, table and record. None of these structures has a heap object per row.
 *
 * For range reads, keys are also listed per slot (`key-buckets.ts`). `done` is always called before `write` returns.
 */

import { assert } from '../../base/assert.ts';
import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { PackedKey } from '../../base/packed-key.ts';
import { RowIndex } from '../../base/row-index.ts';
import type { Random } from '../../ports/random.ts';
import type {
  Durability,
  RangeQuery,
  Storage,
  StorageEntry,
  StorageSnapshot,
  StorageStats,
  StorageWrite,
} from '../../ports/storage.ts';
import { ByteArena } from './byte-arena.ts';
import {
  bucketOf,
  KeyBucket,
  type KeyExists,
  type OrderedRows,
  readRange,
  sampleKeys,
} from './key-buckets.ts';
import { MemorySnapshot } from './memory-snapshot.ts';
import { ROW_TOUCHED, ROW_WORDS, RowTable } from './row-table.ts';

export interface MemoryStorageOptions {
  readonly random: Random;
  /** A snapshot is given up when its copies of changed rows exceed this many bytes. Unlimited by default. */
  readonly snapshotBytesMax?: number;
}

/**
 * Memory overhead per row: the record header, the index and table entries (just after both have doubled), and
 * the key in its slot's list. Measured with `process.memoryUsage` on 10^6 rows spread over all slots.
 */
export const rowOverheadBytes = 140;

const noKeys: readonly ByteString[] = [];

function costOf(key: ByteString, valueLength: number): number {
  return key.length + valueLength + rowOverheadBytes;
}

export class MemoryStorage implements Storage {
  readonly engine = 'memory';
  readonly durable = false;
  readonly rowOverheadBytes: number = rowOverheadBytes;
  readonly #snapshotBytesMax: number;
  /** The key being looked up. */
  readonly #key: PackedKey;
  readonly #index = new RowIndex();
  readonly #table: RowTable;
  readonly #arena: ByteArena;
  readonly #exists: KeyExists = (key) => this.#find(key) !== 0;
  readonly #buckets: (KeyBucket | undefined)[] = new Array(65_536).fill(undefined);
  readonly #ordered: OrderedRows = {
    keysOf: (bucket) => this.#buckets[bucket]?.keys(this.#exists) ?? noKeys,
    rowOf: (key) => {
      const row = this.#find(key);
      return row === 0 ? undefined : this.#arena.value(row);
    },
  };
  readonly #snapshots: Set<MemorySnapshot> = new Set();
  /** The last key that `get` looked up, and its row number, which `touch` usually needs next. */
  #lastKey: ByteString | undefined = undefined;
  #lastRow = 0;
  #bytes = 0;
  #commits = 0;
  #closed = false;

  constructor(options: MemoryStorageOptions) {
    this.#snapshotBytesMax = options.snapshotBytesMax ?? Number.POSITIVE_INFINITY;
    this.#key = new PackedKey(options.random.u32(), options.random.u32());
    this.#table = new RowTable();
    this.#arena = new ByteArena(this.#table);
  }

  get(key: ByteString, isBrief = false): Uint8Array | undefined {
    const row = this.#find(key);
    this.#lastKey = key;
    this.#lastRow = row;
    return row === 0 ? undefined : this.#arena.value(row, isBrief);
  }

  touch(key: ByteString, time: number): boolean {
    const row = key === this.#lastKey ? this.#lastRow : this.#find(key);
    if (row !== 0) this.#table.words[row * ROW_WORDS + ROW_TOUCHED] = time;
    return row !== 0;
  }

  touchedAt(key: ByteString): number {
    const row = this.#find(key);
    return row === 0 ? 0 : this.#table.words[row * ROW_WORDS + ROW_TOUCHED]!;
  }

  head(key: ByteString): Uint8Array | undefined {
    return this.get(key, true);
  }

  sizeOf(key: ByteString): number {
    const row = this.#find(key);
    return row === 0 ? 0 : this.#arena.valueLength(row);
  }

  write(writes: readonly StorageWrite[], _durability: Durability, done: (error?: CodedError) => void): void {
    assert(!this.#closed, 'nothing is written to a closed engine');
    for (const { key, value } of writes) {
      if (this.#snapshots.size > 0) this.#preserve(key);
      if (value === undefined) this.#delete(key);
      else this.#put(key, value);
    }
    this.#afterWrite();
    done();
  }

  put(key: ByteString, value: Uint8Array): void {
    assert(!this.#closed, 'nothing is written to a closed engine');
    if (this.#snapshots.size > 0) this.#preserve(key);
    this.#put(key, value);
    this.#afterWrite();
  }

  #afterWrite(): void {
    this.#lastKey = undefined;
    this.#arena.compact();
    this.#commits++;
  }

  range(
    query: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void {
    done(undefined, readRange(this.#ordered, query));
  }

  sampleKeys(countMax: number): ByteString[] {
    return sampleKeys(this.#buckets, countMax);
  }

  snapshot(): StorageSnapshot {
    const snapshot = new MemorySnapshot(this.#ordered, () => {
      this.#snapshots.delete(snapshot);
      this.#bytes -= snapshot.bytes;
    });
    this.#snapshots.add(snapshot);
    return snapshot;
  }

  /** Call before a key is written or deleted. */
  #preserve(key: ByteString): void {
    for (const snapshot of this.#snapshots) {
      const preImage = snapshot.preserve(key);
      if (preImage === undefined) continue;
      snapshot.bytes += costOf(key, preImage.length);
      this.#bytes += costOf(key, preImage.length);
      if (snapshot.bytes > this.#snapshotBytesMax)
        snapshot.fail(new CodedError('storage-full', 'none', 'memory is full, so the snapshot was given up'));
    }
  }

  stats(): StorageStats {
    return { bytesMemory: this.#bytes, bytesDisk: 0, commits: this.#commits, syncs: 0 };
  }

  close(done: (error?: CodedError) => void): void {
    this.#closed = true;
    for (const snapshot of this.#snapshots) snapshot.close();
    this.#buckets.fill(undefined);
    this.#index.clear();
    this.#table.clear();
    this.#arena.clear();
    done();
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

  #put(key: ByteString, value: Uint8Array): void {
    const at = bucketOf(key);
    let row = this.#find(key);
    const isNew = row === 0;
    this.#bytes += isNew ? costOf(key, value.length) : value.length - this.#arena.valueLength(row);
    if (isNew) {
      row = this.#table.add();
      this.#table.words[row * ROW_WORDS + ROW_TOUCHED] = 0;
      this.#index.insert(this.#key.hash, row);
    }
    if (isNew || !this.#arena.replace(row, value)) {
      if (!isNew) this.#arena.release(row);
      this.#arena.insert(row, this.#key, value);
    }
    if (!isNew) return;
    // Do this last, because it may look up other keys and overwrite `#key`.
    const bucket = this.#buckets[at] ?? new KeyBucket();
    this.#buckets[at] = bucket;
    bucket.keyAdded(key, this.#exists);
  }

  #delete(key: ByteString): void {
    const at = bucketOf(key);
    const row = this.#find(key);
    const bucket = this.#buckets[at];
    if (bucket === undefined || row === 0) return;
    bucket.size--;
    if (bucket.size === 0) this.#buckets[at] = undefined;
    this.#bytes -= costOf(key, this.#arena.valueLength(row));
    this.#arena.release(row);
    this.#index.remove(this.#key.hash, row);
    this.#table.remove(row);
  }
}

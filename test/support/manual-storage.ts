/**
 * A storage whose write batches the test completes or fails. A batch is applied only when it completes, so a crash loses
 * exactly the pending ones.
 */

import assert from 'node:assert/strict';
import type { ByteString } from '../../src/base/bytes.ts';
import type { CodedError } from '../../src/base/errors.ts';
import type {
  Durability,
  RangeQuery,
  Storage,
  StorageEntry,
  StorageSnapshot,
  StorageStats,
  StorageWrite,
} from '../../src/ports/storage.ts';

interface PendingBatch {
  readonly batch: readonly StorageWrite[];
  readonly done: (error?: CodedError) => void;
}

export class ManualStorage implements Storage {
  readonly engine = 'manual';
  readonly durable = true;
  /** The durable entries. */
  readonly entries: Map<ByteString, Uint8Array> = new Map();
  /** The batches that have not completed. */
  readonly pending: PendingBatch[] = [];
  /** If true, each batch completes before `write` returns. */
  automatic: boolean;
  /** In automatic mode, the error with which batches fail. */
  writeError: CodedError | undefined = undefined;
  /** The error that `get` throws. */
  getError: CodedError | undefined = undefined;
  /** The error with which `range` fails. */
  rangeError: CodedError | undefined = undefined;
  /** The data loss that the engine reports. */
  loss: string | undefined = undefined;
  syncOverdueMs = 0;
  /** The callbacks that wait for `sync`. */
  readonly syncWaiters: (() => void)[] = [];
  /** Set by `storeAtOnce`. */
  put?: NonNullable<Storage['put']>;
  commits = 0;
  /** The number of snapshots that have not been closed. */
  snapshots = 0;
  /** The sorted keys, computed on demand. */
  #sorted: ByteString[] = [];
  #sortedAt = -1;
  /** The peak number of pending batches. */
  pendingMax = 0;

  constructor(automatic: boolean, entries?: ReadonlyMap<ByteString, Uint8Array>) {
    this.automatic = automatic;
    for (const [key, value] of entries ?? []) this.entries.set(key, value);
  }

  /** Enables `put`, the synchronous write of the memory engine. */
  storeAtOnce(): void {
    this.put = (key, value) => {
      this.commits++;
      this.entries.set(key, new Uint8Array(value));
    };
  }

  get(key: ByteString): Uint8Array | undefined {
    if (this.getError !== undefined) throw this.getError;
    return this.entries.get(key);
  }

  write(batch: readonly StorageWrite[], _durability: Durability, done: (error?: CodedError) => void): void {
    assert.ok(batch.length > 0, 'a batch is not empty');
    this.pending.push({ batch: [...batch], done });
    this.pendingMax = Math.max(this.pendingMax, this.pending.length);
    if (this.automatic) this.complete(this.writeError);
  }

  /** Applies the oldest batch, or fails it with `error`. */
  complete(error?: CodedError): void {
    const next = this.pending.shift();
    assert.ok(next !== undefined, 'a batch is pending');
    if (error === undefined) {
      this.commits++;
      for (const { key, value } of next.batch) {
        // The caller may reuse its bytes.
        if (value === undefined) this.entries.delete(key);
        else this.entries.set(key, new Uint8Array(value));
      }
    }
    next.done(error);
  }

  afterSync(done: () => void): void {
    this.syncWaiters.push(done);
  }

  /** Completes an fsync. */
  sync(): void {
    for (const done of this.syncWaiters.splice(0)) done();
  }

  sizeOf(key: ByteString): number {
    return this.entries.get(key)?.length ?? 0;
  }

  range(
    query: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void {
    if (this.rangeError !== undefined) {
      done(this.rangeError, []);
      return;
    }
    const found: StorageEntry[] = [];
    if (this.#sortedAt !== this.commits || this.#sorted.length !== this.entries.size) {
      this.#sorted = [...this.entries.keys()].sort();
      this.#sortedAt = this.commits;
    }
    let bytes = 0;
    for (let at = this.#countBelow(query.from); at < this.#sorted.length; at++) {
      const key = this.#sorted[at]!;
      if (key >= query.to || found.length === query.limit) break;
      const value = this.entries.get(key)!;
      found.push({ key, value });
      bytes += value.length;
      if (bytes >= (query.bytesMax ?? Number.POSITIVE_INFINITY)) break;
    }
    done(undefined, found);
  }

  #countBelow(key: ByteString): number {
    let [low, high] = [0, this.#sorted.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#sorted[middle]! < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  snapshot(): StorageSnapshot {
    assert.equal(this.pending.length, 0, 'no batch is in flight');
    const copy = new ManualStorage(true, this.entries);
    this.snapshots++;
    return {
      range: (query) => {
        if (this.rangeError !== undefined) throw this.rangeError;
        let found: readonly StorageEntry[] = [];
        copy.range(query, (_, entries) => {
          found = entries;
        });
        return found;
      },
      close: () => void this.snapshots--,
    };
  }

  stats(): StorageStats {
    return { bytesMemory: 0, bytesDisk: 0, commits: this.commits, syncs: this.commits };
  }

  lossRecorded(): void {
    this.loss = undefined;
  }

  close(done: (error?: CodedError) => void): void {
    done();
  }
}

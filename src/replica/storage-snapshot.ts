/**
 * Copy-on-write snapshots of this node's storage, for any engine.
 *
 * Before a write batch changes a key for the first time since a snapshot began, the old value (its *pre-image*) is
 * stored under the snapshot's prefix. A read overlays the current range with those pre-images. They live in storage,
 * so a long backup costs disk space and no memory. Snapshots do not survive a restart.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import {
  isPageFull,
  type RangeQuery,
  type Storage,
  type StorageEntry,
  type StorageWrite,
} from '../ports/storage.ts';
import { META_PREFIX } from '../rows/key.ts';

const preImagesFirst: ByteString = `${META_PREFIX}snapshot`;
const preImagesEnd: ByteString = `${META_PREFIX}snapshou`;
export const SNAPSHOT_ID_BYTES = 8;

/** The pre-images of a missing key and of an unreadable one. No stored row or record is one byte long. */
const absent = Uint8Array.of(0);
const unreadable = Uint8Array.of(1);

/** Pre-images are written in batches of about this size. */
const writeBytesMax = 4 * 1024 * 1024;
const cleanupEntries = 512;

/** Consecutive entries. The range is covered up to `end`, exclusive. */
export interface Page {
  readonly entries: readonly StorageEntry[];
  readonly end: ByteString;
}

export type PageDone = (error: CodedError | undefined, page: Page | undefined) => void;

export class StorageSnapshot {
  readonly #storage: Storage;
  readonly #prefix: ByteString;
  /** Keys below this one will not be read again, so they need no pre-images. */
  neededFrom: ByteString = '';
  /** Set once the snapshot is closed or incomplete. */
  failure: CodedError | undefined = undefined;

  constructor(storage: Storage, id: ByteString) {
    this.#storage = storage;
    this.#prefix = preImagesFirst + id;
  }

  /** Stores the pre-images of a batch that is about to be submitted. No other batch may be in flight. */
  preserve(batch: readonly StorageWrite[]): void {
    let writes: StorageWrite[] = [];
    let bytes = 0;
    for (const { key } of batch) {
      if (this.failure !== undefined) return;
      const value = key < this.neededFrom ? undefined : this.#newPreImage(key);
      if (value === undefined) continue;
      writes.push({ key: this.#prefix + key, value });
      bytes += value.length;
      if (bytes < writeBytesMax) continue;
      this.#write(writes);
      writes = [];
      bytes = 0;
    }
    if (writes.length > 0) this.#write(writes);
  }

  /** Returns the key's pre-image, or undefined if it is already stored. */
  #newPreImage(key: ByteString): Uint8Array | undefined {
    const storage = this.#storage;
    try {
      const own = this.#prefix + key;
      if ((storage.head === undefined ? storage.get(own) : storage.head(own)) !== undefined) return undefined;
      return storage.get(key)?.slice() ?? absent;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return unreadable;
    }
  }

  #write(writes: readonly StorageWrite[]): void {
    this.#storage.write(writes, 'interval', (error) => {
      if (error !== undefined)
        this.failure ??= new CodedError(
          error.code,
          'none',
          `the snapshot could not be kept: ${error.message}`,
        );
    });
  }

  /** Reads one page. It may be empty although the range continues. An unreadable value fails its checksum. */
  read(query: RangeQuery, done: PageDone): void {
    const prefix = this.#prefix;
    if (query.from < this.neededFrom) {
      done(new CodedError('invalid', 'none', 'this part of the snapshot was released'), undefined);
      return;
    }
    // Pre-images are read second, because each is submitted before the change that it undoes.
    this.#page(query, (error, current) => {
      if (current === undefined) return done(error, undefined);
      this.#page({ ...query, from: prefix + query.from, to: prefix + current.end }, (error, old) => {
        if (old === undefined) return done(error, undefined);
        const end = old.end.slice(prefix.length);
        done(undefined, { entries: overlay(current.entries, old.entries, prefix.length, end), end });
      });
    });
  }

  #page(query: RangeQuery, done: PageDone): void {
    if (this.failure !== undefined) {
      done(this.failure, undefined);
      return;
    }
    this.#storage.range(query, (error, entries) => {
      const failure = error ?? this.failure;
      if (failure !== undefined) done(failure, undefined);
      else
        done(undefined, { entries, end: isPageFull(query, entries) ? `${entries.at(-1)!.key}\0` : query.to });
    });
  }
}

/** Returns the entries below `end` as they were before the changes that have pre-images. */
function overlay(
  current: readonly StorageEntry[],
  preImages: readonly StorageEntry[],
  prefixLength: number,
  end: ByteString,
): readonly StorageEntry[] {
  if (preImages.length === 0) return current;
  const entries: StorageEntry[] = [];
  let at = 0;
  for (const { key: own, value } of preImages) {
    const key = own.slice(prefixLength);
    while (at < current.length && current[at]!.key < key) entries.push(current[at++]!);
    if (current[at]?.key === key) at++;
    if (value.length !== 1 || value[0] !== absent[0]) entries.push({ key, value });
  }
  while (at < current.length && current[at]!.key < end) entries.push(current[at++]!);
  return entries;
}

/** The open snapshots of a replica, and the removal of the pre-images of closed ones. */
export class StorageSnapshots {
  readonly #storage: Storage;
  readonly #open: Map<ByteString, StorageSnapshot> = new Map();
  /** The snapshots that hold back write batches. See docs/internals/backups.md. */
  readonly holds: Set<StorageSnapshot> = new Set();
  /** Where the removal continues; undefined if nothing is left. An earlier run may have left pre-images. */
  #cleanupFrom: ByteString | undefined = preImagesFirst;
  #isCleaning = false;
  #isStopped = false;
  #closedCount = 0;

  constructor(storage: Storage) {
    this.#storage = storage;
  }

  get size(): number {
    return this.#open.size;
  }

  /** True unless a snapshot of this run is open or being removed. */
  get isIdle(): boolean {
    return this.#open.size === 0 && (this.#closedCount === 0 || this.#cleanupFrom === undefined);
  }

  /**
   * Starts a snapshot of all batches submitted so far.
   * @param id `SNAPSHOT_ID_BYTES` long, and never used before
   */
  open(id: ByteString): StorageSnapshot {
    const snapshot = new StorageSnapshot(this.#storage, id);
    this.#open.set(id, snapshot);
    return snapshot;
  }

  close(id: ByteString, reason: string): void {
    const snapshot = this.#open.get(id);
    if (snapshot === undefined) return;
    snapshot.failure ??= new CodedError('unavailable', 'none', reason);
    this.#open.delete(id);
    this.holds.delete(snapshot);
    this.#cleanupFrom = preImagesFirst;
    this.#closedCount++;
  }

  /** Ends the removal, because storage is about to be closed. The next start continues it. */
  stop(): void {
    this.#isStopped = true;
  }

  preserve(batch: readonly StorageWrite[]): void {
    for (const snapshot of this.#open.values()) snapshot.preserve(batch);
  }

  /** Deletes one page of the pre-images of closed snapshots. */
  cleanUp(): void {
    const from = this.#cleanupFrom;
    if (from === undefined || this.#isCleaning || this.#isStopped) return;
    this.#isCleaning = true;
    const closedCount = this.#closedCount;
    const continueAt = (next: ByteString | undefined): void => {
      this.#isCleaning = false;
      if (closedCount === this.#closedCount) this.#cleanupFrom = next;
    };
    const idOf = (key: ByteString): ByteString =>
      key.slice(preImagesFirst.length, preImagesFirst.length + SNAPSHOT_ID_BYTES);
    this.#storage.range(
      { from, to: preImagesEnd, limit: cleanupEntries, headsOnly: true },
      (error, entries) => {
        // After a read error the rest stays until the next snapshot ends, or the node restarts.
        if (error !== undefined || entries.length === 0 || this.#isStopped) return continueAt(undefined);
        const id = idOf(entries[0]!.key);
        // Stored keys are below two bytes of 0xff.
        if (this.#open.has(id)) return continueAt(`${preImagesFirst}${id}\xff\xff`);
        const deletes = entries
          .filter(({ key }) => idOf(key) === id)
          .map(({ key }) => ({ key, value: undefined }));
        this.#storage.write(deletes, 'interval', (error) =>
          continueAt(error === undefined ? `${deletes.at(-1)!.key}\0` : from),
        );
      },
    );
  }
}

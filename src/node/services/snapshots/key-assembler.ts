/**
 * Turns a snapshot's merged rows into the keys that a client would have read. The parts of a large collection follow
 * its head row, possibly over many pages. Their elements are sorted in a `PartStore`.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Steps } from '../../../base/steps.ts';
import { databaseOf, keyInDatabase } from '../../../ring/databases.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { ChunkedString } from '../../../rows/chunked-string.ts';
import { Collection } from '../../../rows/collection.ts';
import { isHeadKey, type RowKey, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import type { IsAlive } from '../../../rows/layout.ts';
import { isLoadMark } from '../../../rows/load-mark.ts';
import { KIND_CHUNKED } from '../../../rows/names.ts';
import { isAliveInPart } from '../../../rows/parts.ts';
import { isRowLive, KIND_STRING, type Row, rowExpireAt, rowTime, rowValue } from '../../../rows/row.ts';
import { isSiblingsRow, liveVersions, versionsOfRow } from '../../../rows/siblings.ts';
import type { SnapshotKey } from '../../../rows/snapshot-key.ts';
import type { VisibilitySource } from '../../../rows/visibility.ts';
import { SnapshotOutdated } from '../../api/snapshot.ts';
import { LOAD_IDLE_MS } from '../../execution/active-loads.ts';
import type { PartStore } from './external-sort.ts';
import { SortedCollection } from './sorted-collection.ts';

export type { PartStore };

export class MemoryPartStore implements PartStore {
  readonly #blocks: Map<number, Uint8Array> = new Map();
  readonly #bytesMax: number;
  #bytes = 0;
  #nextHandle = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  put(bytes: Uint8Array): number {
    this.#bytes += bytes.length;
    if (this.#bytes > this.#bytesMax) {
      const message = `a collection is larger than the ${this.#bytesMax} bytes that a node exports; use "dure export"`;
      throw new CodedError('pair-too-large', 'none', message);
    }
    this.#blocks.set(this.#nextHandle, new Uint8Array(bytes));
    return this.#nextHandle++;
  }

  get(handle: number): Uint8Array {
    const bytes = this.#blocks.get(handle);
    if (bytes === undefined) throw new CodedError('unavailable', 'none', 'the snapshot was closed');
    return bytes;
  }

  release(handle: number): void {
    this.#bytes -= this.get(handle).length;
    this.#blocks.delete(handle);
  }

  clear(): void {
    this.#blocks.clear();
    this.#bytes = 0;
  }
}

/**
 * A snapshot that the change feed continues keeps the keys that have just expired, with their expiry. A leader whose clock is behind may
 * yet renew one, and its record assumes that the key exists.
 */
const expiredKeptMs = 10_000;

/** A collection whose parts are being read. */
interface LargeCollection {
  readonly rowKey: RowKey;
  readonly collection: Collection;
  readonly isAlive: IsAlive;
  /** The assembly of a chunked string, once its chunks are sorted. */
  string?: Steps<Uint8Array>;
}

export class KeyAssembler {
  readonly #wall: number;
  readonly #rows: VisibilitySource;
  readonly #parts: PartStore;
  readonly #isContinued: boolean;
  #large: LargeCollection | undefined = undefined;

  /** @param isContinued the change feed continues the snapshot, and its records assume every key that a client can see */
  constructor(wall: number, rows: VisibilitySource, parts: PartStore, isContinued = false) {
    this.#wall = wall - (isContinued ? expiredKeptMs : 0);
    this.#isContinued = isContinued;
    this.#rows = rows;
    this.#parts = parts;
  }

  /** Returns true if a large collection must be finished before the given row, or at the end if there is none. */
  mustFinishBefore(rowKey: RowKey | undefined): boolean {
    return this.#large !== undefined && rowKey?.startsWith(this.#large.rowKey) !== true;
  }

  /**
   * Sorts the large collection a step further. When that is complete, adds it to `keys`; its values are readable
   * until the next call of `add`.
   */
  finishStep(keys: SnapshotKey[]): void {
    const large = this.#large!;
    const { rowKey, collection } = large;
    if (!collection.open()) return;
    if (collection.kind === KIND_CHUNKED && collection.size > 0) {
      large.string ??= new ChunkedString(collection).wholeInSteps();
      const step = large.string.next();
      if (step.done !== true) return;
      keys.push(keyOf(rowKey, step.value, collection.expireAt));
    } else if (collection.size > 0) keys.push(keyOf(rowKey, collection, collection.expireAt));
    this.#large = undefined;
  }

  /** Takes the next row, and adds its key to `keys` if it is live and complete. @throws CodedError */
  add(rowKey: RowKey, row: Row, keys: SnapshotKey[]): void {
    const large = this.#large;
    if (large !== undefined) large.collection.loadPart(rowKey.slice(large.rowKey.length), row, large.isAlive);
    else if (!isHeadKey(rowKey) || isInternalKey(rowKey, 2)) return;
    else if (isSiblingsRow(row)) this.#addVersions(rowKey, row, keys);
    else if (isRowLive(row, this.#wall)) keys.push(keyOf(rowKey, rowValue(row), rowExpireAt(row)));
  }

  #addVersions(rowKey: RowKey, row: Row, keys: SnapshotKey[]): void {
    const visibility = this.#rows.visibilityOf(rowKey, this.#wall);
    const versions = versionsOfRow(row);
    const collection = new Collection(versions, visibility);
    if (collection.kind === KIND_STRING) {
      const [newest, ...siblings] = liveVersions(row, visibility).map(({ value }) => value);
      const key = keyOf(rowKey, newest!.value, newest!.expireAt);
      keys.push(siblings.length === 0 ? key : { ...key, siblings });
      return;
    }
    if (isLoadMark(collection.expireAt) && !(this.#isContinued && this.#isAbandoned(row))) {
      // An abandoned load has destroyed the old value, and left no complete one. `add` skips its parts.
      if (this.#isAbandoned(row)) return;
      throw new SnapshotOutdated(
        `a collection in slot ${rowKeySlot(rowKey)} is being loaded, and a node no longer has its earlier value, as after a restart; wait until the restore or import has ended, or a minute if it was interrupted`,
      );
    }
    if (collection.hasParts) {
      this.#parts.clear();
      this.#large = {
        rowKey,
        collection: new SortedCollection(versions, visibility, this.#parts),
        isAlive: isAliveInPart(versions, visibility),
      };
    } else if (collection.size > 0) keys.push(keyOfCollection(rowKey, collection));
  }

  #isAbandoned(head: Row): boolean {
    return Math.abs(this.#wall - rowTime(head)) >= LOAD_IDLE_MS;
  }
}

function keyOfCollection(rowKey: RowKey, collection: Collection): SnapshotKey {
  const content = collection.kind === KIND_CHUNKED ? new ChunkedString(collection).whole() : collection;
  return keyOf(rowKey, content, collection.expireAt);
}

function keyOf(position: RowKey, content: SnapshotKey['content'], expiry: number): SnapshotKey {
  const expireAt = isLoadMark(expiry) ? 0 : expiry;
  const stored = rowKeyUserKey(position);
  return { position, database: databaseOf(stored), key: keyInDatabase(stored), expireAt, content };
}

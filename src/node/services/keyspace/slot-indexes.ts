/**
 * Builds the indexes of the large slots that are being scanned, and keeps them current and within a limit of memory.
 *
 * A scan orders a slot's keys by hash and storage does not, so without an index each page would read the whole slot. That may be a
 * database with millions of keys. One pass over the slot builds an index, which then serves the following pages of all scans. If the
 * slot does not fit the limit, the index covers only the positions that come next, and a later page starts another pass.
 */

import { assert } from '../../../base/assert.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { POSITIONS_PER_SLOT } from '../../../ring/slots.ts';
import { keyScanFrom } from '../../../rows/feed-rows.ts';
import { isHeadKey, type RowKey, rowKeySlot, slotStart } from '../../../rows/key.ts';
import { ROW_HEADER_BYTES } from '../../../rows/row.ts';
import { SlotIndex } from './slot-index.ts';

/** The entries that a pass reads in one event-loop iteration. */
const passEntries = 2048;
/** The share of `NodeLimits.requestBytesMax` that all indexes may take. */
const memoryShare = 0.25;
/** An index is dropped after this long without use, and after the shorter time if memory is needed. */
const keptMs = 60_000;
const keptUnderPressureMs = 1000;

export interface IndexRequest {
  readonly position: number;
  readonly wanted: () => boolean;
  /** Receives an index that covers the position, which it must read at once; or undefined if the request is no longer wanted. */
  readonly done: (result: SlotIndex | CodedError | undefined) => void;
}

interface Entry {
  readonly index: SlotIndex;
  /** The requests that wait for the pass. Undefined once it has ended. */
  waiting: IndexRequest[] | undefined;
  /** The rows that the pass has read, less the changes since it began. */
  credit: number;
  usedAt: number;
}

export interface SlotIndexHost {
  readonly storage: Storage;
  readonly requestBytesMax: number;
  now(): number;
  /** Calls `step` in the next event-loop iteration. */
  later(step: () => void): void;
}

/** Returns true for the row that stands for a client's key. */
export function isListedRow({ key, value }: StorageEntry): boolean {
  return isListedKey(key) && value.length >= ROW_HEADER_BYTES;
}

function isListedKey(rowKey: RowKey): boolean {
  return isHeadKey(rowKey) && !isInternalKey(rowKey, 2);
}

export class SlotIndexes {
  readonly #host: SlotIndexHost;
  /** The least recently used comes first. */
  readonly #entries: Set<Entry> = new Set();
  readonly #bySlot: Map<number, readonly Entry[]> = new Map();
  #bytes = 0;

  constructor(host: SlotIndexHost) {
    this.#host = host;
  }

  get memoryBytes(): number {
    return this.#bytes;
  }

  /** Returns true if the slot is known to be large. */
  has(slot: number): boolean {
    return this.#bySlot.has(slot);
  }

  /** Answers at once if a complete index covers the position, and otherwise after a pass. */
  request(request: IndexRequest): void {
    const slot = Math.floor(request.position / POSITIONS_PER_SLOT);
    const covering = this.#entriesOf(slot).filter(({ index }) => index.covers(request.position));
    const found = covering.find(({ waiting }) => waiting === undefined) ?? covering[0];
    const entry = found ?? { index: new SlotIndex(request.position), waiting: [], credit: 0, usedAt: 0 };
    this.#touch(entry);
    if (entry.waiting === undefined) request.done(entry.index);
    else entry.waiting.push(request);
    if (found !== undefined) return;
    // A scan that has come to the end of an index needs its memory for the next.
    for (const other of this.#entriesOf(slot))
      if (other.index.end === request.position && other.waiting === undefined) this.#drop(other);
    // From now on the index is told of changes, and the pass sees those that were submitted earlier.
    this.#bySlot.set(slot, [...this.#entriesOf(slot), entry]);
    this.#readPage(entry, slotStart(slot));
  }

  #entriesOf(slot: number): readonly Entry[] {
    return this.#bySlot.get(slot) ?? [];
  }

  #touch(entry: Entry): void {
    entry.usedAt = this.#host.now();
    this.#entries.delete(entry);
    this.#entries.add(entry);
  }

  /** A pass outlasts requests that time out, so that their retries find it further on. */
  #readPage(entry: Entry, from: RowKey): void {
    if (!this.#entries.has(entry)) return;
    const limit = passEntries;
    const query = { from, to: slotStart(entry.index.slot + 1), limit, headsOnly: true };
    this.#host.storage.range(query, (error, rows) => {
      if (!this.#entries.has(entry)) return;
      if (error !== undefined) {
        this.#drop(entry);
        for (const { done } of this.#endPass(entry)) done(error);
        return;
      }
      for (const row of rows) if (isListedRow(row)) this.#add(entry, row.key, row.value);
      entry.credit += rows.length;
      this.#makeRoom();
      if (rows.length === limit) {
        this.#releaseUnwanted(entry);
        this.#host.later(() => this.#readPage(entry, keyScanFrom(rows.at(-1)!.key)));
        return;
      }
      // The range may no longer cover the position of a request that came later than the first.
      for (const request of this.#endPass(entry)) this.request(request);
    });
  }

  #endPass(entry: Entry): readonly IndexRequest[] {
    const { waiting } = entry;
    assert(waiting !== undefined, 'a pass ends once');
    entry.waiting = undefined;
    return waiting;
  }

  #releaseUnwanted(entry: Entry): void {
    const { wanted = [], unwanted = [] } = Object.groupBy(this.#endPass(entry), (request) =>
      request.wanted() ? 'wanted' : 'unwanted',
    );
    entry.waiting = wanted;
    if (wanted.length > 0) this.#touch(entry);
    for (const { done } of unwanted) done(undefined);
  }

  #add({ index }: Entry, rowKey: RowKey, header: Uint8Array | undefined): void {
    this.#bytes -= index.memoryBytes;
    index.add(rowKey, header);
    this.#bytes += index.memoryBytes;
  }

  /** Called for every row that is submitted to storage. */
  rowChanged(rowKey: RowKey): void {
    const entries = this.#bySlot.size === 0 ? undefined : this.#bySlot.get(rowKeySlot(rowKey));
    if (entries === undefined || !isListedKey(rowKey)) return;
    for (const entry of entries) {
      // Each changed key costs a lookup. After this many, a new pass is cheaper, and costs each write only one row.
      if (--entry.credit < 0 && entry.waiting === undefined) this.#drop(entry);
      else this.#add(entry, rowKey, undefined);
    }
    this.#makeRoom();
  }

  /** Drops idle indexes, and then narrows the largest, so that concurrent scans share the memory and none evicts another's index. */
  #makeRoom(): void {
    const bytesMax = memoryShare * this.#host.requestBytesMax;
    if (this.#bytes <= bytesMax) return;
    this.#dropIdle(keptUnderPressureMs, bytesMax);
    while (this.#bytes > bytesMax) {
      const { index } = this.#entries
        .values()
        .reduce((a, b) => (b.index.memoryBytes > a.index.memoryBytes ? b : a));
      const before = index.memoryBytes;
      if (!index.shrink()) return;
      this.#bytes += index.memoryBytes - before;
    }
  }

  #dropIdle(idleMs: number, bytesKept: number): void {
    const usedBefore = this.#host.now() - idleMs;
    for (const entry of this.#entries) {
      if (entry.usedAt > usedBefore || this.#bytes <= bytesKept) return;
      if (!entry.waiting?.length) this.#drop(entry);
    }
  }

  #drop(entry: Entry): void {
    const { slot, memoryBytes } = entry.index;
    const others = this.#entriesOf(slot).filter((other) => other !== entry);
    if (others.length === 0) this.#bySlot.delete(slot);
    else this.#bySlot.set(slot, others);
    this.#entries.delete(entry);
    this.#bytes -= memoryBytes;
  }

  /** Storage may have gained or lost rows without notice, so every index is built again. */
  storageReopened(): void {
    const entries = [...this.#entries];
    for (const entry of entries) this.#drop(entry);
    for (const { waiting = [] } of entries) for (const request of waiting) this.request(request);
  }

  tick(): void {
    if (this.#entries.size > 0) this.#dropIdle(keptMs, -1);
  }
}

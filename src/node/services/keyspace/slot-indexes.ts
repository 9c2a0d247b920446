/**
 * Builds the indexes of the large slots that are being scanned, and keeps them current and within a limit of memory.
 *
 * A scan orders a slot's keys by hash and storage does not, so without an index each page would read the whole slot. That may be a
 * database with millions of keys. One pass over the slot builds an index, which then serves the following pages of all scans. What
 * does not fit the limit goes to a scratch file. Only if there is none, as with the memory engine or a full disk, does the index cover
 * just the positions that come next, and a later page starts another pass.
 */

import { assert } from '../../../base/assert.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { POSITIONS_PER_SLOT } from '../../../ring/slots.ts';
import { keyScanFrom } from '../../../rows/feed-rows.ts';
import { isHeadKey, type RowKey, rowKeySlot, slotStart } from '../../../rows/key.ts';
import { ROW_HEADER_BYTES } from '../../../rows/row.ts';
import { type IndexPart, SlotIndex } from './slot-index.ts';

/** The most entries that a pass reads in one event-loop iteration. */
const passEntries = 2048;
/** About so many bytes of keys are added to an index in one iteration, by a pass or a reload. */
const stepBytes = 256 * 1024;
/** The share of `NodeLimits.requestBytesMax` that all indexes may take. */
const memoryShare = 0.25;
/** An index is dropped after this long without use, and after the shorter time if memory is needed. */
const keptMs = 60_000;
const keptUnderPressureMs = 1000;

export interface IndexRequest {
  readonly position: number;
  readonly wanted: () => boolean;
  /** Receives the part of an index that begins at the position, which it must read at once; or undefined if the request is no longer wanted. */
  readonly done: (result: IndexPart | CodedError | undefined) => void;
}

interface Entry {
  readonly index: SlotIndex;
  /** The requests that wait for the pass or for a reload. Undefined while neither is in progress. */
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

  /** Answers at once if an index can be read at the position, and otherwise after a pass or a reload. */
  request(request: IndexRequest): void {
    const slot = Math.floor(request.position / POSITIONS_PER_SLOT);
    const covering = this.#entriesOf(slot).filter(({ index }) => index.covers(request.position));
    const entry = covering.find(({ waiting }) => waiting === undefined) ?? covering[0];
    if (entry === undefined) {
      this.#beginPass(slot, request);
      return;
    }
    this.#touch(entry);
    if (entry.waiting !== undefined) entry.waiting.push(request);
    else if (entry.index.isLost) {
      this.#drop(entry);
      this.request(request);
    } else this.#serve(entry, request);
  }

  #serve(entry: Entry, request: IndexRequest): void {
    const part = this.#resizing(entry.index, (index) => index.seek(request.position));
    if (part !== undefined) {
      request.done(part);
      return;
    }
    entry.waiting = [request];
    this.#makeRoom();
    this.#continue(entry, () => this.#reload(entry));
  }

  #beginPass(slot: number, request: IndexRequest): void {
    // A scan that has come to the end of an index needs its memory for the next.
    for (const other of this.#entriesOf(slot))
      if (other.index.end === request.position && other.waiting === undefined) this.#drop(other);
    const index = new SlotIndex(request.position, this.#host.storage.scratch?.create());
    const entry: Entry = { index, waiting: [request], credit: 0, usedAt: 0 };
    this.#touch(entry);
    this.#bytes += index.memoryBytes;
    // From now on the index is told of changes, and the pass sees those that were submitted earlier.
    this.#bySlot.set(slot, [...this.#entriesOf(slot), entry]);
    this.#makeRoom();
    // The first page is short, because the keys may be long.
    this.#readPage(entry, slotStart(slot), Math.ceil(passEntries / 8));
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
  #readPage(entry: Entry, from: RowKey, limit: number): void {
    const query = { from, to: slotStart(entry.index.slot + 1), limit, headsOnly: true };
    this.#host.storage.range(query, (error, rows) => {
      if (!this.#entries.has(entry)) return;
      if (error !== undefined) {
        this.#fail(entry, error);
        return;
      }
      this.#resizing(entry.index, (index) => {
        for (const row of rows) if (isListedRow(row)) index.add(row.key, row.value);
      });
      entry.credit += rows.length;
      this.#makeRoom();
      if (rows.length < limit) {
        this.#resume(entry);
        return;
      }
      const keyBytes = rows.reduce((sum, { key }) => sum + key.length, 0);
      const nextLimit = Math.min(passEntries, Math.ceil((limit * stepBytes) / keyBytes));
      const next = keyScanFrom(rows.at(-1)!.key);
      this.#continue(entry, () => this.#readPage(entry, next, nextLimit));
    });
  }

  #reload(entry: Entry): void {
    const isComplete = this.#resizing(entry.index, (index) => caught(() => index.reload(stepBytes)));
    if (isComplete instanceof CodedError) {
      this.#fail(entry, isComplete);
      return;
    }
    this.#makeRoom();
    if (isComplete) this.#resume(entry);
    else this.#continue(entry, () => this.#reload(entry));
  }

  /** Runs the next step of a pass or a reload in a later iteration, once the disk has caught up with the spills. */
  #continue(entry: Entry, step: () => void): void {
    this.#releaseUnwanted(entry);
    const run = (): void => {
      if (!this.#entries.has(entry)) return;
      if (!entry.index.isLost) step();
      else {
        this.#drop(entry);
        this.#resume(entry);
      }
    };
    const { scratch } = this.#host.storage;
    if (scratch === undefined) this.#host.later(run);
    else scratch.afterWrites(() => this.#host.later(run));
  }

  /** Repeats the waiting requests, because the range may no longer cover their positions, or they may need a reload. */
  #resume(entry: Entry): void {
    for (const request of this.#endWait(entry)) this.request(request);
  }

  #fail(entry: Entry, error: CodedError): void {
    this.#drop(entry);
    for (const { done } of this.#endWait(entry)) done(error);
  }

  #endWait(entry: Entry): readonly IndexRequest[] {
    const { waiting } = entry;
    assert(waiting !== undefined, 'a pass or a reload ends once');
    entry.waiting = undefined;
    return waiting;
  }

  #releaseUnwanted(entry: Entry): void {
    const { wanted = [], unwanted = [] } = Object.groupBy(this.#endWait(entry), (request) =>
      request.wanted() ? 'wanted' : 'unwanted',
    );
    entry.waiting = wanted;
    if (wanted.length > 0) this.#touch(entry);
    for (const { done } of unwanted) done(undefined);
  }

  /** Runs `change`, and accounts for the memory that the index gains or loses. */
  #resizing<T>(index: SlotIndex, change: (index: SlotIndex) => T): T {
    const before = index.memoryBytes;
    const result = change(index);
    this.#bytes += index.memoryBytes - before;
    return result;
  }

  /** Called for every row that is submitted to storage. */
  rowChanged(rowKey: RowKey): void {
    const entries = this.#bySlot.size === 0 ? undefined : this.#bySlot.get(rowKeySlot(rowKey));
    if (entries === undefined || !isListedKey(rowKey)) return;
    for (const entry of entries) {
      // Each changed key costs a lookup. After this many, a new pass is cheaper, and costs each write only one row.
      if (--entry.credit < 0 && entry.waiting === undefined) this.#drop(entry);
      else this.#resizing(entry.index, (index) => index.add(rowKey, undefined));
    }
    this.#makeRoom();
  }

  /** Drops idle indexes, and then takes memory from the largest, so that concurrent scans share the memory and none evicts another's index. */
  #makeRoom(): void {
    const bytesMax = memoryShare * this.#host.requestBytesMax;
    if (this.#bytes <= bytesMax) return;
    this.#dropIdle(keptUnderPressureMs, bytesMax);
    while (this.#bytes > bytesMax) {
      const { index } = this.#entries
        .values()
        .reduce((a, b) => (b.index.memoryBytes > a.index.memoryBytes ? b : a));
      if (!this.#resizing(index, () => index.release())) return;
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
    entry.index.close();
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

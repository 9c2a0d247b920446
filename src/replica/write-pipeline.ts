/**
 * Group commit: the only writer of the node's storage, apart from the memory engine's `RowMerger.put`.
 *
 * Changes collect in the *open* write batch. At the end of the event-loop iteration the write batch is written atomically, and
 * its waiters are notified once it is durable. One write batch is *in flight* at a time while the next one fills, so one fsync
 * serves many requests. A write batch that holds only deferred changes waits for a later iteration (`deferring`).
 */

import { assert } from '../base/assert.ts';
import type { ByteString } from '../base/bytes.ts';
import { CodedError, caught } from '../base/errors.ts';
import type { StorageSnapshot, StorageWrite } from '../ports/storage.ts';
import { isHeadKey, type RowKey, rowKeySlot } from '../rows/key.ts';
import type { Row } from '../rows/row.ts';
import { DataSize } from './data-size.ts';
import { MetadataStore } from './metadata-store.ts';
import { RecentLookups } from './recent-lookups.ts';
import type { ReplicaOptions } from './replica-options.ts';
import { SlotAdmission } from './slot-admission.ts';
import { SlotChanges } from './slot-changes.ts';
import { StoredFlushMarks } from './stored-flush-marks.ts';
import type { StoredWaiter, WriteBatch } from './write-batch.ts';
import {
  emptyWriteBatch,
  isWriteBatchEmpty,
  isWriteBatchFull,
  putRow,
  toStorageWrites,
} from './write-batch.ts';
import { WriteTime } from './write-time.ts';

export function fullError(): CodedError {
  return new CodedError('overloaded', 'fail', 'storage cannot keep up; nothing was written');
}

export class WritePipeline {
  readonly flushes: StoredFlushMarks = new StoredFlushMarks(this);
  readonly lookups: RecentLookups = new RecentLookups();
  /** It omits the clean-up of dead, expired and damaged rows, which no reader has been given. */
  readonly changes: SlotChanges = new SlotChanges();
  readonly size: DataSize;
  readonly writeTime: WriteTime;
  readonly metadata: MetadataStore;
  /** While this set has a member, no write batch is submitted. */
  readonly holds: Set<object> = new Set();
  readonly #options: ReplicaOptions;
  readonly #now: () => number;
  readonly #admission: SlotAdmission = new SlotAdmission();
  #open: WriteBatch = emptyWriteBatch();
  #inFlight: WriteBatch | undefined = undefined;
  #failure: CodedError | undefined = undefined;
  #isLastBatchLost = false;
  #isDeferring = false;

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.size = new DataSize(options.storage, this.flushes);
    this.#now = options.now ?? (() => 0);
    this.writeTime = new WriteTime(this.#now);
    this.metadata = new MetadataStore({
      storage: options.storage,
      writeBatch: () => this.#open,
      inFlightWriteBatch: () => this.#inFlight,
      rejection: (slot) => this.#failure ?? (this.admits(slot) ? undefined : fullError()),
      waitFor: (writeBatch, waiter) => this.waitFor(writeBatch, waiter),
      wake: () => this.schedule(),
    });
  }

  get open(): WriteBatch {
    return this.#open;
  }

  get inFlight(): WriteBatch | undefined {
    return this.#inFlight;
  }

  /** True if each write batch costs an fsync. */
  get syncsWrites(): boolean {
    return this.#options.durability === 'always' && this.#options.storage.durable;
  }

  /** The error after which storage is no longer trusted, if any. */
  get failure(): CodedError | undefined {
    return this.#failure;
  }

  /** True from a failed write batch until one succeeds. */
  get isLastBatchLost(): boolean {
    return this.#isLastBatchLost;
  }

  /** Returns the write batch with the latest version of the row, unless that version is in storage. */
  writeBatchOf(rowKey: RowKey): WriteBatch | undefined {
    if (this.#open.rows.size > 0 && this.#open.rows.has(rowKey)) return this.#open;
    return this.#inFlight?.rows.has(rowKey) ? this.#inFlight : undefined;
  }

  /** Returns the latest version of the row, unless that version is in storage. */
  pendingRow(rowKey: RowKey): Row | undefined {
    const { rows } = this.#open;
    // A lookup hashes the key even in an empty map.
    return ((rows.size > 0 ? rows.get(rowKey) : undefined) ?? this.#inFlight?.rows.get(rowKey))?.value;
  }

  // Adding changes.

  /** True if storage has fallen so far behind that the write batches are at their limit. */
  get isFull(): boolean {
    return isWriteBatchFull(this.#open, this.#inFlight);
  }

  /** Applies backpressure to a change. @param slot its slot, if it may belong to a transaction */
  admits(slot: number | undefined): boolean {
    return slot === undefined ? !this.isFull : this.#admission.admits(slot, !this.isFull);
  }

  /** Adds a row to the open write batch. */
  stage(rowKey: RowKey, row: Row, waiter: StoredWaiter | undefined): void {
    this.changes.record(rowKeySlot(rowKey));
    putRow(this.#open, rowKey, row);
    this.#open.bytes += rowKey.length + row.length;
    if (!isHeadKey(rowKey)) this.#options.watcher?.partChanged?.(rowKey, row);
    this.waitFor(this.#open, waiter);
    this.schedule();
  }

  /** Adds a write that is not read back from the write batch; an undefined value deletes. The caller schedules the write batch. */
  addBlindWrite(key: ByteString, value: Uint8Array | undefined): void {
    this.#open.blindWrites.push({ key, value });
  }

  /** Notifies `waiter` when the write batch is durable or has failed. A deferred write batch is scheduled. */
  waitFor(writeBatch: WriteBatch, waiter: StoredWaiter | undefined): void {
    assert(
      writeBatch === this.#open || writeBatch === this.#inFlight,
      'a completed write batch takes no waiter',
    );
    if (waiter !== undefined) writeBatch.waiters.push(waiter);
    if (writeBatch.isDeferred) this.schedule();
  }

  /** Calls `proceed` once the changes made so far are in storage, or have failed; synchronously if there are none. */
  afterWrites(proceed: (error?: CodedError) => void): void {
    const last = isWriteBatchEmpty(this.#open) ? this.#inFlight : this.#open;
    if (last === undefined) proceed();
    else this.waitFor(last, { stored: proceed });
  }

  /** Called when the rows of a database, or of all, have been flushed. */
  flushed(database: number | undefined): void {
    this.lookups.clear();
    this.changes.recordAll();
    this.size.flushed(database);
  }

  // Submitting a write batch.

  /** Has the open write batch submitted at the end of this iteration. */
  schedule(): void {
    if (this.#isDeferring) return;
    this.#open.isDeferred = false;
    this.#options.wake();
  }

  /**
   * Calls `change`, whose writes start no storage write of their own. They are submitted with the next other change,
   * when one of them is read, by `submitDeferred`, or by a tick.
   * @param waitMs for how long ticks leave these changes waiting, if their write batch would cost an fsync
   */
  deferring(change: () => void, waitMs: number): void {
    assert(!this.#isDeferring, 'deferred changes do not nest');
    const writeBatch = this.#open;
    const wasEmpty = isWriteBatchEmpty(writeBatch);
    this.#isDeferring = true;
    try {
      change();
    } finally {
      this.#isDeferring = false;
    }
    if (wasEmpty) writeBatch.isDeferred = !isWriteBatchEmpty(writeBatch);
    if (!writeBatch.isDeferred) return;
    writeBatch.deferredUntil = Math.min(
      writeBatch.deferredUntil,
      this.syncsWrites ? this.#now() + waitMs : 0,
    );
  }

  submitDeferred(): void {
    if (this.#open.isDeferred) this.schedule();
  }

  /**
   * Submits a deferred write batch whose time has come.
   * @param isBusy another change is likely before the next tick, so the write batch may skip one
   * @param isWatched clients are notified when a row is stored, so the write batch waits for nothing but the tick
   */
  tick(isBusy: boolean, isWatched: boolean): void {
    this.lookups.tick();
    const writeBatch = this.#open;
    if (!writeBatch.isDeferred || (!isWatched && this.#now() < writeBatch.deferredUntil)) return;
    if (isBusy && !writeBatch.hasSkippedTick) writeBatch.hasSkippedTick = true;
    else this.schedule();
  }

  /**
   * Submits the open write batch to storage, unless one is in flight or a snapshot is starting. Call at the end of
   * each iteration.
   */
  commit(): void {
    this.#admission.endIteration();
    if (this.size.isCounting && this.#inFlight === undefined) this.size.scan();
    const writeBatch = this.#open;
    if (writeBatch.isDeferred) return;
    if (this.#inFlight !== undefined || isWriteBatchEmpty(writeBatch) || this.holds.size > 0) return;
    this.#open = emptyWriteBatch();
    this.#inFlight = writeBatch;
    if (this.#failure !== undefined) {
      // Storage that has failed once is not trusted again.
      this.#committed(writeBatch, this.#failure);
      return;
    }
    const writes = toStorageWrites(writeBatch);
    this.#notifyWatcher(writes);
    if (writes.length === 0 || writeBatch.failure !== undefined) {
      this.#committed(writeBatch, writeBatch.failure);
      return;
    }
    for (const { key, value } of writeBatch.rows.values()) this.#options.watcher?.rowWillChange?.(key, value);
    this.size.beforeWriteBatch(writes);
    const metadataWrite = this.#options.commitMetadata();
    if (metadataWrite !== undefined) writes.push(metadataWrite);
    const durability = writeBatch.isSynced ? 'always' : this.#options.durability;
    this.writeTime.began();
    this.#options.storage.write(writes, durability, (error) => {
      this.writeTime.ended();
      if (error === undefined) this.#options.committed?.();
      this.#committed(writeBatch, error);
    });
  }

  #notifyWatcher(writes: readonly StorageWrite[]): void {
    const { watcher } = this.#options;
    if (watcher === undefined) return;
    for (const { key, value } of writes) {
      // A row's key begins with its slot, which is below 0x4000. Other keys are those of metadata records.
      if (key.charCodeAt(0) < 0x40) watcher.rowChanged(key, value);
    }
  }

  #committed(writeBatch: WriteBatch, error: CodedError | undefined): void {
    assert(writeBatch === this.#inFlight, 'only the write batch in flight completes');
    this.#inFlight = undefined;
    // `toStorageWrites` has appended the rows.
    this.lookups.invalidate(writeBatch.blindWrites);
    this.#isLastBatchLost = error !== undefined;
    // Tell the watchers that the write batch's changes did not happen.
    if (error !== undefined) {
      this.size.recount();
      this.#notifyWatcher(writeBatch.blindWrites);
      for (const rowKey of writeBatch.rows.keys())
        if (!isHeadKey(rowKey)) this.#options.watcher?.partChanged?.(rowKey, undefined);
      this.metadata.lost(writeBatch);
    }
    if (error?.code === 'storage-failed' && this.#failure === undefined) {
      this.#failure = error;
      this.#options.log.write('alarm', 'storage-failed', { message: error.message });
    }
    this.flushes.committed(writeBatch, error === undefined);
    for (const waiter of writeBatch.waiters) waiter.stored(error);
    if (!isWriteBatchEmpty(this.#open) && !this.#open.isDeferred) this.#options.wake();
  }

  /** Takes a snapshot of all write batches submitted so far, once they are stored. */
  snapshot(done: (snapshot: StorageSnapshot | CodedError) => void): void {
    const stored = (): void => done(this.#failure ?? caught(() => this.#options.storage.snapshot()));
    if (this.#inFlight === undefined) stored();
    else this.#inFlight.waiters.unshift({ stored });
  }
}

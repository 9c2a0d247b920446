/**
 * A node's flush marks, which cannot be raised without being stored. A mark hides rows at once. Until it is durable, a restart
 * would bring those rows back, so no row is deleted and no peer is answered on its account.
 */

import type { RowKey } from '../rows/key.ts';
import type { Row, Timestamp } from '../rows/row.ts';
import { FlushMarks } from './flush-marks.ts';
import type { StoredWaiter, WriteBatch } from './write-batch.ts';

/** The part of `WritePipeline` that the marks use. */
interface Pipeline {
  readonly open: WriteBatch;
  schedule(): void;
  flushed(database: number | undefined): void;
}

export class StoredFlushMarks extends FlushMarks {
  readonly #pipeline: Pipeline;
  /** The marks are in storage, in a write batch that is open or in flight, or only in memory because their write batch failed. */
  #state: 'durable' | WriteBatch | 'unwritten' = 'durable';

  constructor(pipeline: Pipeline) {
    super();
    this.#pipeline = pipeline;
  }

  /** True if a restart would find the current marks. */
  get isDurable(): boolean {
    return this.#state === 'durable';
  }

  /** Returns true if a row may be deleted because of a flush. */
  coversDurably(rowKey: RowKey, row: Row): boolean {
    return this.isDurable && this.covers(rowKey, row);
  }

  /** The node's clock must have observed the timestamp. @param waiter is notified once the marks are durable */
  override raise(timestamp: Timestamp, database?: number, waiter?: StoredWaiter): void {
    if (this.isBelow(timestamp, database)) {
      super.raise(timestamp, database);
      this.#state = 'unwritten';
      this.#pipeline.flushed(database);
    }
    this.store(waiter);
  }

  /** Stores the marks again if the last attempt failed, and notifies `waiter` once they are durable. */
  store(waiter?: StoredWaiter): void {
    const writeBatch = this.pendingWriteBatch();
    if (writeBatch === undefined) waiter?.stored(undefined);
    else if (waiter !== undefined) writeBatch.waiters.push(waiter);
  }

  /** Returns the write batch that carries the marks, or undefined if they are durable. Adds them to the open one if none does. */
  pendingWriteBatch(): WriteBatch | undefined {
    if (this.#state === 'unwritten') {
      this.#state = this.#pipeline.open;
      this.#state.blindWrites.push(...this.toWrites());
      this.#pipeline.schedule();
    }
    return this.#state === 'durable' ? undefined : this.#state;
  }

  /** Called when a write batch has completed, before its waiters are notified. */
  committed(writeBatch: WriteBatch, isStored: boolean): void {
    if (this.#state === writeBatch) this.#state = isStored ? 'durable' : 'unwritten';
  }
}

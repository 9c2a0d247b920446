/**
 * Read-your-writes access to the node's metadata records, such as hints and consensus records. Changes join
 * the replica's write batches, so they become durable atomically with the rows of the same iteration.
 *
 * A read checks the open write batch, then the batch in flight, then storage. If a batch fails, its records
 * revert to their previous values, and `onLost` is notified so that derived counts can be corrected.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import type { Storage } from '../ports/storage.ts';
import type { StoredWaiter, WriteBatch } from './write-batch.ts';
import { isBatchEmpty } from './write-batch.ts';

/** The parts of the replica that the metadata store uses. */
export interface BatchHolder {
  readonly storage: Storage;
  /** Returns the open write batch. */
  writeBatch(): WriteBatch;
  /** Returns the write batch that storage has not acknowledged yet, if any. */
  underway(): WriteBatch | undefined;
  /** Returns the reason why writes are currently rejected, if any. */
  refusal(): CodedError | undefined;
  waitFor(writeBatch: WriteBatch, waiter: StoredWaiter | undefined): void;
  wake(): void;
}

export class Notes {
  readonly #holder: BatchHolder;
  /** Called with the metadata changes of a write batch that failed. */
  onLost: ((lost: ReadonlyMap<ByteString, Uint8Array | undefined>) => void) | undefined = undefined;

  constructor(holder: BatchHolder) {
    this.#holder = holder;
  }

  /**
   * Returns the record's latest value, durable or not, or undefined.
   * @throws CodedError if storage has failed or the record is damaged
   */
  get(key: ByteString): Uint8Array | undefined {
    const writeBatch = this.#batchOf(key);
    return writeBatch === undefined ? this.#holder.storage.get(key) : writeBatch.keyed!.get(key);
  }

  /** Returns true if a change to the record is not durable yet. */
  isPending(key: ByteString): boolean {
    return this.#batchOf(key) !== undefined;
  }

  /** Returns true if a blind write of the key, such as a row deletion, is not durable yet. */
  isUnderway(key: ByteString): boolean {
    return isAmong(key, this.#holder.writeBatch()) || isAmong(key, this.#holder.underway());
  }

  /** True if all changes made through `put` are durable. */
  get areDurable(): boolean {
    return this.#holder.writeBatch().keyed === undefined && this.#holder.underway()?.keyed === undefined;
  }

  /** Returns true if the open write batch changes the record. */
  isLaid(key: ByteString): boolean {
    return this.#holder.writeBatch().keyed?.has(key) === true;
  }

  /** Returns the keys whose changes are not durable yet. */
  pendingKeys(): ByteString[] {
    const laid = this.#holder.writeBatch().keyed?.keys() ?? [];
    const underway = this.#holder.underway()?.keyed?.keys() ?? [];
    return [...laid, ...underway];
  }

  /**
   * Adds a change to the open write batch; an undefined `value` deletes the record. Notifies `waiter` once it
   * is durable.
   * @returns the error if the change is rejected, in which case `waiter` is not called
   */
  lay(
    key: ByteString,
    value: Uint8Array | undefined,
    waiter: StoredWaiter | undefined,
  ): CodedError | undefined {
    const holder = this.#holder;
    const refusal = holder.refusal();
    if (refusal !== undefined) return refusal;
    const writeBatch = holder.writeBatch();
    writeBatch.keyed ??= new Map();
    writeBatch.keyed.set(key, value);
    writeBatch.bytes += key.length + (value?.length ?? 0);
    holder.waitFor(writeBatch, waiter);
    holder.wake();
    return undefined;
  }

  /** Notifies `waiter` once the value that `get` returns is durable, synchronously if it already is. */
  whenDurable(key: ByteString, waiter: StoredWaiter): void {
    const writeBatch = this.#batchOf(key);
    if (writeBatch === undefined) waiter.stored(undefined);
    else this.#holder.waitFor(writeBatch, waiter);
  }

  /**
   * Notifies `waiter` once all current write batches, rows included, have completed; synchronously if there
   * are none.
   */
  whenBatchesWritten(waiter: StoredWaiter): void {
    const writeBatch = this.#holder.writeBatch();
    const last = isBatchEmpty(writeBatch) ? this.#holder.underway() : writeBatch;
    if (last === undefined) waiter.stored(undefined);
    else this.#holder.waitFor(last, waiter);
  }

  /** Called by the replica after a write batch has failed. */
  lost(writeBatch: WriteBatch): void {
    if (writeBatch.keyed !== undefined) this.onLost?.(writeBatch.keyed);
  }

  #batchOf(key: ByteString): WriteBatch | undefined {
    const writeBatch = this.#holder.writeBatch();
    if (writeBatch.keyed?.has(key)) return writeBatch;
    const underway = this.#holder.underway();
    return underway?.keyed?.has(key) ? underway : undefined;
  }
}

function isAmong(key: ByteString, writeBatch: WriteBatch | undefined): boolean {
  if (writeBatch === undefined) return false;
  for (const note of writeBatch.notes) if (note.key === key) return true;
  return false;
}

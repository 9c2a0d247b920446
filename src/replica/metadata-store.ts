/**
 * Read-your-writes access to the node's metadata records, such as hints and topology votes. Changes join
 * the replica's write batches, so they become durable atomically with the rows of the same iteration.
 *
 * A read checks the open write batch, then the write batch in flight, then storage. If a write batch fails, its records
 * revert to their previous values, and `onLost` is notified so that derived counts can be corrected.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import type { Storage } from '../ports/storage.ts';
import type { StoredWaiter, WriteBatch } from './write-batch.ts';

/** The parts of the replica that the metadata store uses. */
export interface WriteBatchHolder {
  readonly storage: Storage;
  /** Returns the open write batch. */
  writeBatch(): WriteBatch;
  /** Returns the write batch that storage has not acknowledged yet, if any. */
  inFlightWriteBatch(): WriteBatch | undefined;
  /** Returns the reason why writes are currently rejected, if any. */
  rejection(slot: number | undefined): CodedError | undefined;
  waitFor(writeBatch: WriteBatch, waiter: StoredWaiter | undefined): void;
  wake(): void;
}

export class MetadataStore {
  readonly #holder: WriteBatchHolder;
  /** Called with the metadata changes of a write batch that failed. */
  onLost: ((lost: ReadonlyMap<ByteString, Uint8Array | undefined>) => void) | undefined = undefined;

  constructor(holder: WriteBatchHolder) {
    this.#holder = holder;
  }

  /**
   * Returns the record's latest value, durable or not, or undefined.
   * @throws CodedError if storage has failed or the record is damaged
   */
  get(key: ByteString): Uint8Array | undefined {
    const writeBatch = this.#writeBatchOf(key);
    return writeBatch === undefined ? this.#holder.storage.get(key) : writeBatch.metadata!.get(key);
  }

  /** Returns true if a blind write of the key, such as a row deletion, is not durable yet. */
  hasPendingBlindWrite(key: ByteString): boolean {
    return (
      hasBlindWrite(key, this.#holder.writeBatch()) || hasBlindWrite(key, this.#holder.inFlightWriteBatch())
    );
  }

  /** True if all changes made through `put` are durable. */
  get areDurable(): boolean {
    return (
      this.#holder.writeBatch().metadata === undefined &&
      this.#holder.inFlightWriteBatch()?.metadata === undefined
    );
  }

  /** Returns true if the open write batch changes the record. */
  isInOpenWriteBatch(key: ByteString): boolean {
    return this.#holder.writeBatch().metadata?.has(key) === true;
  }

  /** Returns the keys whose changes are not durable yet. */
  pendingKeys(): ByteString[] {
    const open = this.#holder.writeBatch().metadata?.keys() ?? [];
    const inFlightWriteBatch = this.#holder.inFlightWriteBatch()?.metadata?.keys() ?? [];
    return [...open, ...inFlightWriteBatch];
  }

  /**
   * Adds a change to the open write batch; an undefined `value` deletes the record. Notifies `waiter` once it
   * is durable.
   * @param slot the slot of a hinted row, so that backpressure treats the rows of a transaction alike
   * @returns the error if the change is rejected, in which case `waiter` is not called
   */
  put(
    key: ByteString,
    value: Uint8Array | undefined,
    waiter: StoredWaiter | undefined,
    slot?: number,
  ): CodedError | undefined {
    const holder = this.#holder;
    const rejection = holder.rejection(slot);
    if (rejection !== undefined) return rejection;
    const writeBatch = holder.writeBatch();
    writeBatch.metadata ??= new Map();
    writeBatch.metadata.set(key, value);
    writeBatch.bytes += key.length + (value?.length ?? 0);
    holder.waitFor(writeBatch, waiter);
    holder.wake();
    return undefined;
  }

  /**
   * Adds a record to the next write batch, but starts none. `value` is called when that write batch is submitted, and `get` returns
   * the record only once it is stored.
   */
  putWithNextBatch(key: ByteString, value: () => Uint8Array, waiter: StoredWaiter): void {
    const writeBatch = this.#holder.writeBatch();
    writeBatch.journals.push((writes) => {
      writes.push({ key, value: value() });
      writeBatch.waiters.push(waiter);
    });
  }

  /** Returns the open write batch and schedules its submission, or returns the reason why it takes no writes. */
  openBatch(): WriteBatch | CodedError {
    const holder = this.#holder;
    const rejection = holder.rejection(undefined);
    if (rejection !== undefined) return rejection;
    holder.wake();
    return holder.writeBatch();
  }

  /** Notifies `waiter` once the value that `get` returns is durable, synchronously if it already is. */
  whenDurable(key: ByteString, waiter: StoredWaiter): void {
    const writeBatch = this.#writeBatchOf(key);
    if (writeBatch === undefined) waiter.stored(undefined);
    else this.#holder.waitFor(writeBatch, waiter);
  }

  /** Called by the replica after a write batch has failed. */
  lost(writeBatch: WriteBatch): void {
    if (writeBatch.metadata !== undefined) this.onLost?.(writeBatch.metadata);
  }

  #writeBatchOf(key: ByteString): WriteBatch | undefined {
    const writeBatch = this.#holder.writeBatch();
    if (writeBatch.metadata?.has(key)) return writeBatch;
    const inFlightWriteBatch = this.#holder.inFlightWriteBatch();
    return inFlightWriteBatch?.metadata?.has(key) ? inFlightWriteBatch : undefined;
  }
}

function hasBlindWrite(key: ByteString, writeBatch: WriteBatch | undefined): boolean {
  if (writeBatch === undefined) return false;
  for (const write of writeBatch.blindWrites) if (write.key === key) return true;
  return false;
}

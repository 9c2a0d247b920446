/**
 * The write batch of an event-loop iteration: the changes to store atomically, and their waiters. See
 * `write-pipeline.ts`.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import type { StorageWrite, ValueSource } from '../ports/storage.ts';

/**
 * Backpressure limits, so that stalled storage cannot make a write batch grow without bound. Further rows are
 * rejected.
 */
const bytesMax = 64 * 1024 * 1024;
const waitersMax = 200_000;

/** Notified when a write is durable or has failed. */
export interface StoredWaiter {
  stored(error: CodedError | undefined): void;
}

export interface RowWrite extends StorageWrite {
  readonly value: Uint8Array;
  /** Set if the record of a log entry also holds the row's bytes. */
  source: ValueSource | undefined;
}

export interface WriteBatch {
  rows: Map<ByteString, RowWrite>;
  /** Changes made through `metadata-store.ts`, readable by key; undefined deletes. Allocated on first use. */
  metadata: Map<ByteString, Uint8Array | undefined> | undefined;
  /** Writes that are not read back from the write batch: node metadata and row deletions. */
  blindWrites: StorageWrite[];
  /** Adds writes that are encoded only when the write batch is submitted, such as those of the replicated logs. */
  readonly journals: ((writes: StorageWrite[]) => void)[];
  waiters: StoredWaiter[];
  /** Bytes added to the write batch, including rows that were replaced within it. */
  bytes: number;
  /** The write batch must be fsynced regardless of the configured durability. */
  isSynced: boolean;
  /** All its changes can wait. See `WritePipeline.deferring`. */
  isDeferred: boolean;
  /** No tick submits a deferred write batch before this time, in monotonic milliseconds. */
  deferredUntil: number;
  hasSkippedTick: boolean;
  /** Set if a logged row could not be merged. The write batch then fails, because it may hold a part of that row's entry. */
  failure: CodedError | undefined;
}

export function emptyWriteBatch(): WriteBatch {
  return {
    rows: new Map(),
    metadata: undefined,
    blindWrites: [],
    journals: [],
    waiters: [],
    bytes: 0,
    isSynced: false,
    isDeferred: false,
    deferredUntil: Number.POSITIVE_INFINITY,
    hasSkippedTick: false,
    failure: undefined,
  };
}

/** Adds a row, or replaces the write batch's earlier version of it. */
export function putRow(writeBatch: WriteBatch, key: ByteString, value: Uint8Array): void {
  writeBatch.rows.set(key, { key, value, source: undefined });
}

/** Returns true if the write batch has no changes and no waiters. */
export function isWriteBatchEmpty(writeBatch: WriteBatch): boolean {
  const { waiters, rows, blindWrites, metadata } = writeBatch;
  return waiters.length === 0 && rows.size === 0 && blindWrites.length === 0 && metadata === undefined;
}

/** Returns true if the open write batch has reached its limits. Waiters of the write batch in flight count too. */
export function isWriteBatchFull(filling: WriteBatch, inFlight: WriteBatch | undefined): boolean {
  const waiters = filling.waiters.length + (inFlight?.waiters.length ?? 0);
  return filling.bytes > bytesMax || waiters > waitersMax;
}

/**
 * Flattens the write batch for storage. Deletions come first, so that a row rewritten in the same iteration
 * survives its cleanup.
 */
export function toStorageWrites(writeBatch: WriteBatch): StorageWrite[] {
  const writes: StorageWrite[] = writeBatch.blindWrites;
  if (writeBatch.metadata !== undefined)
    for (const [key, value] of writeBatch.metadata) writes.push({ key, value });
  for (const addWrites of writeBatch.journals) addWrites(writes);
  // The rows follow the journals, because an entry's record in this write batch may be their source.
  for (const write of writeBatch.rows.values()) writes.push(write);
  return writes;
}

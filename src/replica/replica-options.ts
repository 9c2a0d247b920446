/** The options and callback interfaces of `replica.ts`. */

import type { CodedError } from '../base/errors.ts';
import type { TimestampOffset } from '../causality/timestamp-offset.ts';
import type { Log } from '../ports/log.ts';
import type { Durability, Storage, StorageWrite } from '../ports/storage.ts';
import type { RowKey } from '../rows/key.ts';
import type { Row, Timestamp } from '../rows/row.ts';
import type { VisibilitySource } from '../rows/visibility.ts';

/** Notified of every row written to or deleted from storage. Keeps the Merkle trees up to date. */
export interface RowWatcher {
  /** @param row undefined if it is deleted. It must not be retained */
  rowChanged(rowKey: RowKey, row: Row | undefined): void;
  /** Called just before a row is written, while storage still has the one that it replaces. */
  rowWillChange?(rowKey: RowKey, row: Row): void;
  /**
   * Called as soon as a part row changes, before it is written, and again without `row` if the write fails.
   */
  partChanged?(rowKey: RowKey, row: Row | undefined): void;
}

/** Notified when two rows that may be of different data types are merged. */
export interface TypeWatcher {
  /** Returns true if the row was in transit for longer than the request that wrote it could last. */
  isLate(row: Row): boolean;
  /** @param current the previous row; only its header, unless `merged` is a siblings row */
  merged(rowKey: RowKey, current: Row, row: Row, merged: Row, rows: VisibilitySource): void;
}

/**
 * Receives the result of a local read: the row and its timestamp, or the flush mark if there is no live row.
 */
export interface ReadWaiter {
  local(error: CodedError | undefined, timestamp: Timestamp, row: Row | undefined): void;
}

export interface ReplicaOptions {
  readonly storage: Storage;
  readonly durability: Durability;
  readonly log: Log;
  /** Monotonic milliseconds, to time the writes. If omitted, they take no time. */
  readonly now?: () => number;
  /** Schedules the end of the event-loop iteration. */
  readonly wake: () => void;
  /** Returns the metadata record to store with every write batch: the clock's high-water mark. */
  readonly commitMetadata: () => StorageWrite | undefined;
  /** Called when a write batch, including that record, is durable. */
  readonly committed?: () => void;
  /**
   * Called when a read finds a row that fails its checksum. Returns false if the damage was already known.
   */
  readonly rowDamaged?: (rowKey: RowKey) => unknown;
  /** Notified of every row that changes in storage. */
  readonly watcher?: RowWatcher;
  readonly types?: TypeWatcher;
  /** Converts expiry times for comparison with horizons. Defaults to zero. */
  readonly offset?: TimestampOffset;
  /** The number of ring partitions, each of which has a horizon. Defaults to 1024. */
  readonly partitionCount?: number;
}

/**
 * The interface through which requests use hints: rows held for unavailable members.
 * `src/node/handoff/hint-registry.ts` implements it.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row, Timestamp } from '../../rows/row.ts';

/** Notified when a hint is durable or has failed. */
export interface HintWaiter {
  stored(error: CodedError | undefined): void;
}

/** Receives the result of `Hints.read`. */
export interface HintReader {
  local(error: CodedError | undefined, timestamp: Timestamp, row: Row | undefined): void;
}

export interface Hints {
  /** True if no hints are held for any member. */
  readonly isEmpty: boolean;
  /** Stores a hint with a row for a member. `waiter` is notified when it is durable or refused. */
  accept(id: NodeId, rowKey: RowKey, row: Row, waiter: HintWaiter): void;
  /** Stores a reference hint: a member lacks a row that this node holds as a replica. */
  refer(id: NodeId, rowKey: RowKey, time: number): void;
  /**
   * Passes `out` the newest hinted version of a row once it is durable, or `TIMESTAMP_NONE` if there is none.
   * @param replicas the members whose hints to check while the hints are still being loaded
   */
  read(rowKey: RowKey, replicas: readonly NodeId[], out: HintReader): void;
  /**
   * Returns the merge of all hints for a row, durable or not; undefined if there are none.
   * @throws CodedError if a hint is corrupt
   */
  current(rowKey: RowKey, replicas: readonly NodeId[], keys?: ByteString[]): Row | undefined;
}

/**
 * The interface through which requests use hints: rows held for unavailable members.
 * `src/node/leaderless/handoff/hint-registry.ts` implements it.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { ReadWaiter, StoredWaiter } from '../../replica/replica.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';

export interface Hints {
  /** True if no hints are held for any member. */
  readonly isEmpty: boolean;
  /** Stores a hint with a row for a member. `waiter` is notified when it is durable or refused. */
  accept(id: NodeId, rowKey: RowKey, row: Row, waiter: StoredWaiter): void;
  /** Stores a reference hint: a member lacks a row that this node holds as a replica. */
  refer(id: NodeId, rowKey: RowKey, time: number): void;
  /**
   * Passes `out` the newest hinted version of a row once it is durable, or `TIMESTAMP_NONE` if there is none.
   * @param replicas the members whose hints to check while the hints are still being loaded
   */
  read(rowKey: RowKey, replicas: readonly NodeId[], out: ReadWaiter): void;
  /**
   * Returns the merge of all hints for a row, durable or not; undefined if there are none.
   * @throws CodedError if a hint is corrupt
   */
  current(rowKey: RowKey, replicas: readonly NodeId[], keys?: ByteString[]): Row | undefined;
}

/**
 * Rows kept for members that are away, as requests use them. `src/node/handoff/hint-registry.ts` keeps them.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row, Stamp } from '../../rows/row.ts';

/** Told when what it waited for is durable, or why it is not. */
export interface HintWaiter {
  stored(error: CodedError | undefined): void;
}

/** Told what is held of a row. */
export interface HintReader {
  local(error: CodedError | undefined, stamp: Stamp, row: Row | undefined): void;
}

export interface Hints {
  /** No hints are kept, for anybody. */
  readonly isEmpty: boolean;
  /** Keeps a row for a member; `waiter` hears when it is durable, or why it is refused. */
  accept(id: NodeId, rowKey: RowKey, row: Row, waiter: HintWaiter): void;
  /** Notes that a member lacks a row that this node holds as a replica. */
  refer(id: NodeId, rowKey: RowKey, time: number): void;
  /**
   * Tells `out` the greatest row kept here for anybody, once that is durable; the stamp of none if none.
   * @param replicas whose hints there may be, for the time in which they are not read back yet
   */
  read(rowKey: RowKey, replicas: readonly NodeId[], out: HintReader): void;
  /**
   * What is kept of a row for anybody, merged, durable or not; undefined for none.
   * @throws CodedError when one is damaged
   */
  held(rowKey: RowKey, replicas: readonly NodeId[], keys?: ByteString[]): Row | undefined;
}

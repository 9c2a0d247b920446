/**
 * The interfaces between anti-entropy and its node: the local rows, and calls to the peer. The initiator
 * (`session.ts`) and the responder (`responder.ts`) use nothing else, so tests can run them over two maps.
 */

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { NodeHash, SlotRange } from '../../../merkle/merkle-forest.ts';
import type { RowHash } from '../../../merkle/row-hash.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Row, Timestamp } from '../../../rows/row.ts';
import type { KeyRange, RepairHeader } from '../../../wire/repair-messages.ts';
import type { Throttle } from '../../runtime/throttle.ts';

/** The freshness and priority required of a storage scan. */
export interface ScanOptions {
  /** Leaves computed at or after this monotonic time are fresh enough. */
  readonly since: number;
  /** Recomputes leaves even if no write has touched them. */
  readonly rescan: boolean;
  /** Leaves must come from a read of whole rows, which detects damage. Otherwise timestamps suffice. */
  readonly readsFullRows: boolean;
  readonly urgent: boolean;
  /** Monotonic deadline, after which the scan fails with `deadline-exceeded`. */
  readonly until: number;
}

/**
 * Called for each row of a bucket. `row` is undefined if it fails its checksum. `hash` and `row` are valid
 * only during the call. Returns false to end the scan before this row, which must not be the first.
 */
export type RowCallback = (leaf: number, hash: RowHash, rowKey: RowKey, row: Row | undefined) => boolean;

/** Exactly the rows before the key `end` were visited. */
export type CollectDone = (error: CodedError | undefined, end: RowKey) => void;

/** A copy of a row, for transfer. */
export interface CopiedRow {
  readonly rowKey: RowKey;
  readonly row: Row;
}

/** `more` is true if further rows follow the last one. */
export type PageDone = (error: CodedError | undefined, rows: readonly CopiedRow[], more: boolean) => void;

export type StepDone = (error: CodedError | undefined) => void;

/** The rows of this node. */
export interface LocalRows {
  readonly partitionCount: number;
  /** Maximum bytes of rows per message. A larger row is sent alone. */
  readonly messageBytesMax: number;
  /** The budgets to which all this work is charged. */
  readonly throttle: Throttle;
  /** Monotonic milliseconds. */
  now(): number;
  /** Returns true if this node replicates the partition. It rejects requests about other partitions. */
  isReplica(partition: number): boolean;
  /** See `PartitionReadiness.mayBeCompared`. */
  mayBeCompared(partition: number): boolean;
  horizonOf(partition: number): number;
  /** Recomputes the stale leaves of the slots, which must be ascending, as `slotsOfNodes` returns them. */
  refresh(slots: readonly SlotRange[], scan: ScanOptions, done: StepDone): void;
  /**
   * Visits the rows of the leaves (ascending) in key order, except flushed and collected ones.
   * @param range visits only these keys, and ends early after a bounded number of pages
   */
  collect(
    leaves: readonly number[],
    range: KeyRange | undefined,
    scan: ScanOptions,
    visit: RowCallback,
    done: CollectDone,
  ): void;
  /**
   * Copies a partition's rows after the key `after` (empty for the start), in key order, up to `bytesMax` but
   * at least one. Skips flushed, collected and damaged rows.
   */
  page(partition: number, after: RowKey, bytesMax: number, urgent: boolean, done: PageDone): void;
  /** Returns the sum of a range of leaves; see `MerkleForest`. */
  sum(first: number, count: number): NodeHash;
  /**
   * Returns a view of the row to send for a key, or undefined if it is missing, flushed, collected or
   * damaged.
   */
  rowOf(rowKey: RowKey): Row | undefined;
  /**
   * Merges a row from a peer, with `source` as in `Replica.merge`. Calls `done` when the result is durable.
   * The row's bytes are retained and must not change.
   */
  merge(peer: NodeId, rowKey: RowKey, row: Row, source: 'sync' | 'request', done: StepDone): void;
  /** Deletes rows that were deleted and collected elsewhere. @returns how many were deleted. */
  drop(entries: readonly { key: RowKey; timestamp: Timestamp }[]): number;
  raiseHorizon(partition: number, time: number, done: StepDone): void;
  /**
   * Raises the fence to the peer's horizon `time`, so that late rows are rejected. @returns true if the fence
   * rose.
   */
  raiseFence(partition: number, time: number): boolean;
  /**
   * Returns a token that changes whenever the partition receives a row from a node other than `peer`, or this
   * node loses rows. Either may invalidate a comparison with `peer`.
   */
  token(partition: number, peer: NodeId): number;
}

/**
 * Sends a request to the peer. `write` appends its body, and `done` receives the body of a successful reply.
 */
export type RepairCall = (
  type: number,
  header: RepairHeader,
  write: (writer: ByteWriter) => void,
  done: (error: CodedError | undefined, reader: ByteReader | undefined) => void,
) => void;

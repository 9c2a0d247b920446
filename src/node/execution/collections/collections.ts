/**
 * The interface through which update batches use large collections.
 * `src/node/execution/collections/open-collections.ts` implements it.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { Collection } from '../../../rows/collection.ts';
import type { RowKey } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import type { Row } from '../../../rows/row.ts';
import type { RowVersions } from '../../../rows/siblings.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';

/** A collection's head row, as read from a quorum. */
export interface Head {
  readonly rowKey: RowKey;
  readonly row: Row | undefined;
  readonly versions: RowVersions;
  /** The update batch that asks; see `Collections.release`. */
  readonly batch?: object | undefined;
}

/** The rows that a leader has written, but may not be applied on this replica yet. */
export interface PendingRows {
  pendingParts(head: RowKey): Iterable<RowKey>;
  pendingRow(rowKey: RowKey): Row | undefined;
}

/** Reads part rows on behalf of a batch. */
export interface PartReader {
  readonly policy: Policy;
  /** Returns the current deadline, in monotonic milliseconds. */
  deadline(): number;
  /** @param replicasMin raises the policy's R */
  read(
    rowKey: RowKey,
    replicasMin: number,
    done: (error: CodedError | undefined, row: Row | undefined) => void,
  ): void;
}

export interface Collections extends FamilyHandler {
  /** Called when a write removes expired fields of a hash, before it commits. @param areLast the key had gone with them */
  onFieldsExpired: ((head: RowKey, areLast: boolean) => void) | undefined;
  /** Returns true while a membership change still copies the slot's rows to this node. */
  isBeingCopied: ((slot: number) => boolean) | undefined;
  /** Returns true if a collection may be split into parts, which requires this node to be a replica or a leader. */
  maySplit(rowKey: RowKey, isLeader: boolean): boolean;
  /** Returns true if this node has the collection's index, complete or not. */
  isCached(rowKey: RowKey): boolean;
  /**
   * Returns the collection of a head row if it is completely cached.
   * @param mayLoad index the collection now if it has few parts
   * @throws CodedError if a part is corrupt
   */
  getIfLoaded(head: Head, pending?: PendingRows, mayLoad?: boolean): Collection | undefined;
  /**
   * Returns this node's index of a large collection, if it has exactly the version of a head row that was read. The caller
   * must not change it, and may use it only until it next returns to the event loop or makes a request.
   * @param bytesMax a larger collection is of no use to the caller
   */
  view(rowKey: RowKey, row: Row, bytesMax?: number): Collection | undefined;
  /** Returns true while the local parts of a collection are being read and indexed, unless that has stalled. */
  isLoading(rowKey: RowKey): boolean;
  /** Loads a collection completely, fetching parts from other replicas if necessary. */
  open(
    head: Head,
    pending: PendingRows | undefined,
    reader: PartReader,
    done: (error: CodedError | undefined) => void,
  ): void;
  /**
   * Reports that a batch ends or restarts. A batch changes cached collections in place, so those of a slot are its own from its
   * first `getIfLoaded` or `open`. Any other batch waits in `open` meanwhile.
   */
  release(slot: number, batch: object): void;
  isUsedBy(slot: number, batch: object): boolean;
  /** Reports the rows that a change of a collection wrote, so that its cached copy stays current. */
  wrote(rowKey: RowKey, collection: Collection, rows: ReadonlyMap<RowKey, Row>): void;
  /**
   * Returns a redirect if this node is still loading a large collection of the slot that another node has
   * cached.
   */
  redirectFor(slot: number): CodedError | undefined;
  /** Returns true if this node lacks parts of a large collection that a peer has in use, or has not indexed them yet. */
  isCatchingUp(): boolean;
  /** Returns false until the next epoch's coordinators have indexed the large collections that this node uses. */
  isHandedOver(): boolean;
  /** Evicts idle indexes until `bytes` of their limit are free, for a request that needs much memory. */
  makeRoom(bytes: number): void;
  /** Evicts a collection whose write may have failed. */
  evict(rowKey: RowKey): void;
}

/**
 * Returns the local row merged with its pending row.
 * @throws CodedError if the row is corrupt
 */
export function newestOf(replica: Replica, rowKey: RowKey, pending: Row | undefined): Row | undefined {
  return withPending(replica, rowKey, replica.current(rowKey), pending);
}

export function withPending(
  replica: Replica,
  rowKey: RowKey,
  current: Row | undefined,
  pending: Row | undefined,
): Row | undefined {
  if (pending === undefined || replica.isFlushed(rowKey, pending)) return current;
  return current === undefined ? pending : mergeRows(rowKey, current, pending);
}

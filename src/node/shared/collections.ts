/** What rounds ask of the large collections that their node coordinates (`src/node/collections/open-collections.ts`). */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../coordinator/policy.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Collection } from '../../rows/collection.ts';
import type { RowKey } from '../../rows/key.ts';
import { mergeRows } from '../../rows/merge.ts';
import type { Row } from '../../rows/row.ts';
import type { RowVersions } from '../../rows/siblings.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { ServedByOther } from './served-by-other.ts';

/** The head of a collection, as a quorum answered it. */
export interface Head {
  readonly rowKey: RowKey;
  readonly row: Row | undefined;
  readonly versions: RowVersions;
}

/** Rows that are written and may not be among those of this replica yet. */
export type Pending = () => ReadonlyMap<RowKey, Row>;

/** How a round reads rows. */
export interface PartReader {
  readonly policy: Policy;
  /** Monotonic time. */
  readonly deadline: number;
  read(rowKey: RowKey, done: (error: CodedError | undefined, row: Row | undefined) => void): void;
}

export interface Collections extends FamilyHandler {
  /** Told of parts that a collection left behind: the row key of its head, and their series. */
  onLeft: ((head: RowKey, series: ByteString) => void) | undefined;
  /** Whether a collection may lie in several rows: this node is to have them all, and they are not to go one by one. */
  mayPart(rowKey: RowKey): boolean;
  /** The row of a part is another one. @param isLost storage did not take what was there */
  partChanged(rowKey: RowKey, isLost?: boolean): void;
  /** The collection under a head, if all of it is known here. @throws CodedError if a part is damaged */
  take(head: Head, pending?: Pending): Collection | undefined;
  /** Finds out all there is to know of a collection. */
  open(
    head: Head,
    pending: Pending | undefined,
    reader: PartReader,
    done: (error: CodedError | undefined) => void,
  ): void;
  /** A collection was written: if it was kept in mind, it is as it is now. */
  wrote(rowKey: RowKey, collection: Collection, head: Row): void;
  /** Why this node does not carry out updates of a slot now: it still reads a large collection that another one has in mind. */
  elsewhere(slot: number): ServedByOther | undefined;
  /** What was written of a collection may have come to nothing. */
  forget(rowKey: RowKey): void;
}

/** What is held of a row, and what is written of it and not among the rows yet. @throws CodedError if the row is damaged */
export function newestOf(replica: Replica, rowKey: RowKey, pending: Row | undefined): Row | undefined {
  const held = replica.held(rowKey);
  if (pending === undefined || replica.isFlushed(rowKey, pending)) return held;
  return held === undefined ? pending : mergeRows(rowKey, held, pending);
}

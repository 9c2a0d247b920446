/** A large collection that is kept in mind (`open-collections.ts`). */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { Collection } from '../../rows/collection.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row, Stamp } from '../../rows/row.ts';
import type { Pending } from './collections.ts';

export class Kept {
  readonly rowKey: RowKey;
  readonly collection: Collection;
  /** The flushes that there were when it was made. */
  readonly flushes: number;
  /** The head that its parts were found to be all of; undefined while that is not known. */
  stamp: Stamp | undefined = undefined;
  /** Parts whose rows have changed. */
  readonly changed: Set<ByteString> = new Set();
  /** Rows that a quorum answered, and that this replica did not take yet. */
  readonly fetched: Map<ByteString, Row | undefined> = new Map();
  /** Parts that are damaged here, and of which no quorum was asked yet. */
  readonly damaged: Set<ByteString> = new Set();
  pending: Pending | undefined = undefined;
  /** What it counts for in its table (`kept-table.ts`). */
  values = 0;
  /** When a request needed it last, monotonic milliseconds. */
  usedAt: number = Number.NEGATIVE_INFINITY;
  /** Another node coordinates it, and this one follows (`standby-collections.ts`). */
  isStandby = false;
  /** Told when the parts that are here are laid on, or cannot be; undefined when they are. */
  waiting: ((error: CodedError | undefined) => void)[] | undefined = [];

  constructor(rowKey: RowKey, collection: Collection, flushes: number) {
    this.rowKey = rowKey;
    this.collection = collection;
    this.flushes = flushes;
  }

  /** So many of the parts that have changed, without a look at the others. */
  firstChanged(count: number): ByteString[] {
    const first: ByteString[] = [];
    for (const element of this.changed) if (first.push(element) === count) break;
    return first;
  }
}

/**
 * Preconditions let a record or a CONFIRM validate a batch's read set. See "Preconditions" in
 * docs/internals/consensus.md.
 *
 * The message lists the timestamps of the keys that the batch read locally, and a follower votes only if it
 * holds the same ones. With three replicas, that follower and the leader form a read quorum, so steps 4 and 5
 * of the write path share a round trip.
 */

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { appended } from '../../base/short-list.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { Replica } from '../../replica/replica.ts';
import { isRowKey, type RowKey } from '../../rows/key.ts';
import {
  compareTimestamps,
  rowTimestamp,
  TIMESTAMP_BYTES,
  TIMESTAMP_NONE,
  type Timestamp,
} from '../../rows/row.ts';
import { isDerivedTimestamp } from '../../rows/siblings.ts';

export interface Precondition {
  readonly rowKey: RowKey;
  /** The timestamp that the batch read. For an absent key, the flush mark. */
  readonly timestamp: Timestamp;
  /**
   * True for a linearizable key: the follower must durably hold that version, so that no later read misses
   * it. For other keys, it must hold nothing newer.
   */
  readonly isExact: boolean;
}

export const NO_PRECONDITIONS: readonly Precondition[] = [];

/** A batch with more unvalidated keys reads them from a quorum instead. */
export const PRECONDITIONS_MAX = 255;

/**
 * Returns true if the leader and either follower form a read quorum. Both followers must be live: they then
 * store in parallel and form the quorum themselves. With one, the commit would wait for its write and then
 * for the leader's.
 */
export function mayUsePreconditions({ targets, remotesLive, otherMask }: Plan, r: number): boolean {
  return r === 2 && otherMask === 0 && targets.length === 3 && remotesLive.length === 2;
}

/** Returns false also if the row cannot be read. */
export function isPreconditionMet(replica: Replica, { rowKey, timestamp, isExact }: Precondition): boolean {
  if (isExact && replica.hasUnpersistedChange(rowKey)) return false;
  if (replica.holdsTimestampForUpdate(rowKey, timestamp)) return true;
  try {
    const row = replica.currentForUpdate(rowKey);
    const held = row === undefined ? replica.flushes.of(rowKey) : rowTimestamp(row);
    return isExact ? compareTimestamps(held, timestamp) === 0 : isSubsumed(held, timestamp);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return false;
  }
}

/** Returns true if a node that has read the version `read` has seen everything stored under `held`. */
export function isSubsumed(held: Timestamp, read: Timestamp): boolean {
  const order = compareTimestamps(held, read);
  if (order >= 0) return order === 0;
  // With siblings, a greater timestamp does not imply that it subsumes a lesser one.
  return (
    compareTimestamps(held, TIMESTAMP_NONE) === 0 || (!isDerivedTimestamp(held) && !isDerivedTimestamp(read))
  );
}

/** The flags that precede a precondition. With `firstRow`, its key is omitted. */
const flags = { exact: 1, firstRow: 2 } as const;

/** @param firstRowKey the key of the first row of the record that has these preconditions */
export function writePreconditions(
  writer: ByteWriter,
  preconditions: readonly Precondition[],
  firstRowKey?: RowKey,
): void {
  writer.u8(preconditions.length);
  for (const { rowKey, timestamp, isExact } of preconditions) {
    writer.u8((isExact ? flags.exact : 0) | (rowKey === firstRowKey ? flags.firstRow : 0));
    if (rowKey !== firstRowKey) writer.text(rowKey);
    writer.raw(timestamp);
  }
}

/** @throws CodedError `protocol` for an invalid row key */
export function readPreconditions(reader: ByteReader, firstRowKey?: RowKey): readonly Precondition[] {
  let preconditions: Precondition[] = [];
  for (let left = reader.u8(); left > 0; left--) {
    const bits = reader.u8();
    const rowKey = checkedKey(bits & flags.firstRow ? firstRowKey : reader.text());
    const timestamp = reader.raw(TIMESTAMP_BYTES);
    preconditions = appended(preconditions, { rowKey, timestamp, isExact: (bits & flags.exact) !== 0 });
  }
  return preconditions;
}

export function checkedKey(rowKey: RowKey | undefined): RowKey {
  if (rowKey !== undefined && isRowKey(rowKey)) return rowKey;
  throw new CodedError('protocol', 'none', 'a precondition with an invalid row key');
}

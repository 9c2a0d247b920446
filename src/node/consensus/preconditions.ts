/**
 * Preconditions let a record validate its own read set. See "Preconditions" in docs/internals/consensus.md.
 *
 * The record lists the timestamps of the keys that its batch read locally, and a follower accepts it only if
 * it holds the same ones. With three replicas, that follower and the leader form a read quorum, so steps 4
 * and 5 of the write path share a round trip.
 */

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { Replica } from '../../replica/replica.ts';
import { isRowKey, type RowKey } from '../../rows/key.ts';
import { compareTimestamps, rowTimestamp, TIMESTAMP_BYTES, type Timestamp } from '../../rows/row.ts';

export interface Precondition {
  readonly rowKey: RowKey;
  /** The timestamp that the batch read. For an absent key, the flush mark. */
  readonly timestamp: Timestamp;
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

/**
 * Returns true if the replica durably holds exactly that timestamp. Returns false if the row cannot be read.
 */
export function isPreconditionMet(replica: Replica, { rowKey, timestamp }: Precondition): boolean {
  if (replica.hasUnpersistedChange(rowKey)) return false;
  if (replica.holdsTimestamp(rowKey, timestamp)) return true;
  try {
    const row = replica.current(rowKey);
    return (
      compareTimestamps(row === undefined ? replica.flushes.of(rowKey) : rowTimestamp(row), timestamp) === 0
    );
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return false;
  }
}

export function writePreconditions(writer: ByteWriter, preconditions: readonly Precondition[]): void {
  writer.u8(preconditions.length);
  for (const { rowKey, timestamp } of preconditions) {
    writer.text(rowKey);
    writer.raw(timestamp);
  }
}

/** @throws CodedError `protocol` for an invalid row key */
export function readPreconditions(reader: ByteReader): readonly Precondition[] {
  const preconditions: Precondition[] = [];
  for (let left = reader.u8(); left > 0; left--) {
    const rowKey = reader.text();
    if (!isRowKey(rowKey)) throw new CodedError('protocol', 'none', 'a precondition with an invalid row key');
    preconditions.push({ rowKey, timestamp: reader.raw(TIMESTAMP_BYTES) });
  }
  return preconditions;
}

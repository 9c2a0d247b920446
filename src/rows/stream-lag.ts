/**
 * The read counter and lag of a consumer group, in entries. Both are unknown if deleted entries lie in the
 * counted range.
 */

import { type Group, ID_MIN, READ_UNKNOWN, type Stream, type StreamId } from './stream.ts';

/** Returns true if entries after an ID may have been deleted, so that they cannot be counted. */
export function hasGaps(stream: Stream, from: StreamId): boolean {
  const { maxDeletedId } = stream.metadata;
  return from <= maxDeletedId && maxDeletedId !== ID_MIN && stream.length > 0;
}

/** Returns the number of entries ever added up to an ID, or `READ_UNKNOWN` if it cannot be determined. */
export function entriesUpTo(stream: Pick<Stream, 'metadata' | 'length' | 'firstId'>, id: StreamId): number {
  const { entriesAdded, lastId, maxDeletedId } = stream.metadata;
  const { length, firstId } = stream;
  if (entriesAdded === 0) return 0;
  if (id === lastId || (length === 0 && id < lastId)) return entriesAdded;
  if (id !== ID_MIN && id < maxDeletedId) return READ_UNKNOWN;
  if (id > lastId || (maxDeletedId !== ID_MIN && maxDeletedId >= firstId)) return READ_UNKNOWN;
  if (id < firstId) return entriesAdded - length;
  return id === firstId ? entriesAdded - length + 1 : READ_UNKNOWN;
}

/** Returns the number of entries that a consumer group has not read, or null if that is unknown. */
export function lagOf(stream: Stream, { lastId, entriesRead }: Group): number | null {
  const { entriesAdded, maxDeletedId } = stream.metadata;
  const { length, firstId } = stream;
  if (entriesAdded === 0 || length === 0) return 0;
  // Trimming removed entries that the consumer group never read.
  if (lastId < firstId && maxDeletedId < firstId) return length;
  const isCounted = entriesRead !== READ_UNKNOWN && !hasGaps(stream, lastId);
  const read = isCounted ? entriesRead : entriesUpTo(stream, lastId);
  return read === READ_UNKNOWN ? null : entriesAdded - read;
}

/**
 * The tombstone that evicts a string. See "Strings" in docs/internals/eviction.md.
 *
 * Its timestamp directly follows that of the evicted row, so every later write supersedes it, including one that the
 * evicting node has not seen. A value of one byte distinguishes it from the tombstone of a delete.
 */

import { readU48 } from '../base/bytes.ts';
import type { RowKey } from './key.ts';
import {
  encodeRow,
  KIND_TOMBSTONE,
  ROW_HEADER_BYTES,
  type Row,
  type RowBody,
  rowKind,
  type Timestamp,
  timestampLogical,
  timestampTime,
} from './row.ts';

const body: RowBody = { kind: KIND_TOMBSTONE, value: Uint8Array.of(1), expireAt: 0 };

/**
 * @param evicted the timestamp of the evicted row
 * @param fence the partition's tombstone fence. Replicas accept no new row behind it, so the tombstone of an older row
 *   gets the lowest timestamp above it
 */
export function evictionTombstone(rowKey: RowKey, evicted: Timestamp, fence: number): Row {
  const time = timestampTime(evicted);
  if (time <= fence) return encodeRow(rowKey, body, { time: fence + 1, logical: 0, actor: 0, counter: 0 });
  const actor = readU48(evicted, 8);
  const counter = readU48(evicted, 14) + 1;
  return encodeRow(rowKey, body, { time, logical: timestampLogical(evicted), actor, counter });
}

export function isEvictionTombstone(row: Row): boolean {
  return rowKind(row) === KIND_TOMBSTONE && row.length === ROW_HEADER_BYTES + body.value.length;
}

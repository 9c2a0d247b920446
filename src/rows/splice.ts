/**
 * Changes a collection's row as bytes: unchanged values are copied without being decoded. The result equals that
 * of `changeIn` and `rowOfVersions`, byte for byte.
 */

import {
  type ByteString,
  type ByteWriter,
  readU16,
  readU32,
  readU48,
  writeU16,
  writeU32,
} from '../base/bytes.ts';
import { ACTOR_OF_HORIZON, mergeVectors, type Sibling, type WriteEvent } from '../causality/version-set.ts';
import { type EncodedValues, hasOrigin } from './encoded-values.ts';
import type { RowKey } from './key.ts';
import { isMarkerName } from './names.ts';
import { ROW_HEADER_BYTES, type Row } from './row.ts';
import { endOfName } from './row-summary.ts';
import {
  ACTOR_INDEX_MASK,
  expiryOfValue,
  NAMED_VALUE,
  namedValuesOf,
  ORIGIN_BYTES,
  type RowVersions,
  rowOfPayload,
  type SiblingValue,
  scratchFor,
  writeNamedValues,
  writeVector,
} from './siblings.ts';

/** A name, and its new value unless it is deleted. */
export type ValueChange = readonly [name: ByteString, sibling: Sibling<SiblingValue> | undefined];

/** Shortens the version vector of a row that is about to be written. */
export type Prune = (rowKey: RowKey, set: RowVersions) => RowVersions;

/**
 * Returns the row after a write that leaves at least one value. Returns undefined if its version vector would lose an entry.
 * @param before the row's version vector
 * @param changes one for each name; they are sorted in place
 * @param digest replaces that of a head row (`EncodedValues.ofHead`)
 */
export function splicedRow(
  rowKey: RowKey,
  values: EncodedValues,
  before: readonly WriteEvent[],
  event: WriteEvent,
  changes: ValueChange[],
  prune: Prune,
  digest?: Sibling<SiblingValue>,
): Row | undefined {
  if (before.at(-1)?.actor === ACTOR_OF_HORIZON) return undefined;
  const vector = mergeVectors(before, [event]);
  // Values only protect entries from pruning, so a vector that is kept without them is also kept with them.
  const bare = { vector, register: undefined, siblings: [] };
  if (prune(rowKey, bare) !== bare) return undefined;
  if (changes.length > 1) changes.sort(([a], [b]) => (a < b ? -1 : 1));
  const { row } = values;
  const reader = namedValuesOf(row)!;
  let count = reader.u32();
  let from = reader.offset;
  const isNewActor = vector.length > readU16(row, ROW_HEADER_BYTES + 1);
  const insertedAt = isNewActor ? vector.findIndex(({ actor }) => actor === event.actor) : undefined;
  const [payload, causal] = scratchFor(row.length);
  writeVector(payload, vector, true);
  payload.u8(0);
  const countAt = payload.blobBegin();
  if (digest !== undefined) {
    writeNamedValues(payload, causal, vector, [digest]);
    from = endOfValue(row, from);
  }
  for (const [name, sibling] of changes) {
    const rank = values.rankOf(name);
    const start = values.startOf(rank < 0 ? ~rank : rank);
    copyValues(payload, row, from, start, insertedAt);
    from = rank < 0 ? start : values.startOf(rank + 1);
    count += (sibling === undefined ? 0 : 1) - (rank < 0 ? 0 : 1);
    if (sibling !== undefined) writeNamedValues(payload, causal, vector, [sibling]);
  }
  copyValues(payload, row, from, row.length, insertedAt);
  writeU32(payload.bytes, countAt, count);
  causal.clear();
  writeCausalState(causal, payload, countAt);
  const body = { kind: values.kind, value: payload.view(), expireAt: lastExpiry(values, payload, countAt) };
  return rowOfPayload(rowKey, body, vector, causal);
}

/** @param insertedAt the index of the vector's new entry, if there is one; later actors move up */
function copyValues(
  payload: ByteWriter,
  row: Row,
  from: number,
  to: number,
  insertedAt: number | undefined,
): void {
  if (from === to) return;
  const start = payload.length;
  payload.raw(row.subarray(from, to));
  if (insertedAt === undefined) return;
  const { bytes } = payload;
  for (let at = start; at < payload.length; at = endOfValue(bytes, at)) {
    const index = readU16(bytes, at);
    if ((index & ACTOR_INDEX_MASK) >= insertedAt) writeU16(bytes, at, index + 1);
  }
}

/** Writes what the row's timestamp is a digest of: the payload without the count and the values' bytes. */
function writeCausalState(causal: ByteWriter, { bytes, length }: ByteWriter, countAt: number): void {
  causal.reserve(length);
  const into = causal.bytes;
  let to = 0;
  for (; to < countAt; to++) into[to] = bytes[to]!;
  for (let at = countAt + 4; at < length; at = endOfValue(bytes, at))
    for (let i = at, end = endOfName(bytes, at); i < end; i++) into[to++] = bytes[i]!;
  causal.length = to;
}

/** Returns when the last value expires; 0 if one never does. */
function lastExpiry({ lifetime }: EncodedValues, { bytes, length }: ByteWriter, countAt: number): number {
  let last = 0;
  for (let at = countAt + 4; at < length; at = endOfValue(bytes, at)) {
    if (isMarkerName(String.fromCharCode(bytes[at + NAMED_VALUE.name]!))) continue;
    const originAt = hasOrigin(bytes, at) ? endOfValue(bytes, at) - ORIGIN_BYTES : at + NAMED_VALUE.time;
    const own = readU48(bytes, at + NAMED_VALUE.expireAt);
    const expireAt = expiryOfValue(lifetime, readU48(bytes, originAt), own);
    if (expireAt === 0) return 0;
    last = Math.max(last, expireAt);
  }
  return last;
}

function endOfValue(bytes: Uint8Array, start: number): number {
  const lengthAt = endOfName(bytes, start);
  return lengthAt + 4 + readU32(bytes, lengthAt);
}

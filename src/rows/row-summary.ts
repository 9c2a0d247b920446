/**
 * Reads from an encoded row (format: `siblings.ts`) what background services must know of it, without decoding its values. These
 * functions run for rows on their way to storage, so they never throw: a malformed row has none of what they look for.
 */

import { ByteReader, type ByteString, byteString, readU16, readU32, readU48 } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { DELETED_NAME, isSeriesName, KIND_HASH, kindOfName } from './names.ts';
import { ROW_HEADER_BYTES, type Row, rowExpireAt, rowKind } from './row.ts';
import { isSiblingsRow, liveSet, NAMED_VALUE, skipToNamedValues, versionsOfRow } from './siblings.ts';
import { ALL_VISIBLE } from './visibility.ts';

const noSeries: readonly ByteString[] = [];
/** The offset of the time in an encoded event. */
const eventTimeAt = 12;
const eventBytes = 20;

/** Returns the offset of the first named value, or the row's length if it has none. */
function firstValueOf(row: Row): number {
  if (!isSiblingsRow(row)) return row.length;
  try {
    const reader = new ByteReader(row, ROW_HEADER_BYTES);
    return skipToNamedValues(reader) ? reader.offset : row.length;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return row.length;
  }
}

function hasValueAt(row: Row, at: number): boolean {
  return at + NAMED_VALUE.name < row.length;
}

/** Returns the end of the name of the named value that starts at `at`. */
export function endOfName(row: Row, at: number): number {
  return at + NAMED_VALUE.name + readU16(row, at + NAMED_VALUE.nameLength);
}

function endOfValue(row: Row, at: number): number {
  const lengthAt = endOfName(row, at);
  return lengthAt + 4 > row.length ? row.length : lengthAt + 4 + readU32(row, lengthAt);
}

function letterAt(row: Row, at: number): string {
  return String.fromCharCode(row[at + NAMED_VALUE.name]!);
}

/** Returns the series that a head row names, whether or not they are alive. Only concurrent strings, which have no name, sort before them. */
export function seriesNamedBy(row: Row | undefined): readonly ByteString[] {
  if (row === undefined) return noSeries;
  let series = noSeries;
  for (let at = firstValueOf(row); hasValueAt(row, at); at = endOfValue(row, at)) {
    if (readU16(row, at + NAMED_VALUE.nameLength) === 0) continue;
    if (!isSeriesName(letterAt(row, at))) break;
    series = [
      ...series,
      byteString(row, at + NAMED_VALUE.name + 1, Math.min(endOfName(row, at), row.length)),
    ];
  }
  return series;
}

/** Returns the time of the latest write that deleted the parts of a head row, in milliseconds, or 0. */
export function partsDeletedAt(row: Row): number {
  let time = 0;
  for (let at = firstValueOf(row); hasValueAt(row, at); at = endOfValue(row, at)) {
    const letter = letterAt(row, at);
    if (letter > DELETED_NAME) break;
    if (letter === DELETED_NAME) time = Math.max(time, readU48(row, at + NAMED_VALUE.time));
  }
  return time;
}

/** Returns the time of the last-write-wins write within a siblings row, in milliseconds, or 0. */
export function registerTimeOf(row: Row): number {
  const flagAt = ROW_HEADER_BYTES + 3 + readU16(row, ROW_HEADER_BYTES + 1) * eventBytes;
  return row[flagAt] === 1 && flagAt + eventBytes < row.length ? readU48(row, flagAt + 1 + eventTimeAt) : 0;
}

/**
 * Returns the earliest expiry of a field in a row of a hash, or 0 if none has one. In the head row of a large hash, the expiry of
 * its last field counts too, if all have one.
 */
export function firstFieldExpiryOf(row: Row): number {
  if (rowKind(row) !== KIND_HASH) return 0;
  let first = 0;
  for (let at = firstValueOf(row); hasValueAt(row, at); at = endOfValue(row, at)) {
    const expireAt = readU48(row, at + NAMED_VALUE.expireAt);
    if (expireAt === 0 || (first !== 0 && expireAt >= first)) continue;
    if (kindOfName(letterAt(row, at)) === KIND_HASH) first = expireAt;
  }
  return first;
}

/** Like `rowExpireAt` for a head row, but returns 0 for a hash whose fields all expire before the key would. */
export function keyExpiryOf(row: Row): number {
  const expireAt = rowExpireAt(row);
  if (expireAt === 0 || firstFieldExpiryOf(row) === 0) return expireAt;
  return declaredExpiryOf(row) === expireAt ? expireAt : 0;
}

/** Returns the expiry that a collection was given as a whole, even if it has passed, or 0. It decodes the head row. */
export function declaredExpiryOf(row: Row): number {
  try {
    return liveSet(versionsOfRow(row), ALL_VISIBLE).expireAt;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return 0;
  }
}

/**
 * Read-only access to a collection's values, by name or all at once.
 *
 * Usually every value in the row is visible: none has expired, none was written concurrently, and there are
 * no parts. Values are then read directly from the encoded row, which avoids the several objects per value
 * that a `Collection` allocates.
 */

import { type ByteString, readU48 } from '../base/bytes.ts';
import { Collection, type NamedValue } from './collection.ts';
import { EXPIRY_NAME, expiryOf, isCollectionKind, letterOf } from './names.ts';
import { type Row, rowKind, type Timestamp, timestampTime } from './row.ts';
import { namedValuesOf, ORIGIN_BIT, ORIGIN_BYTES, versionsOfRow } from './siblings.ts';

export interface Values extends Pick<Collection, 'kind' | 'isClosed' | 'size' | 'get' | 'pairs'> {
  /** Set if values are read in place: the row, and the start and end offsets of each name and value. */
  readonly inRow?: { readonly row: Row; readonly offsets: readonly number[] };
}

/** @throws CodedError if the row is malformed */
export function valuesOfRow(row: Row | undefined, wall: number, flushedUpTo: Timestamp): Values {
  const offsets = row === undefined ? undefined : valueOffsetsOf(row, wall, timestampTime(flushedUpTo));
  if (row === undefined || offsets === undefined)
    return new Collection(versionsOfRow(row), wall, flushedUpTo);
  return new ValuesInRow(row, offsets);
}

/**
 * Offsets per value: the start (after the kind letter) and end of its name, and the start and end of its
 * bytes.
 */
const offsetsPerValue = 4;
/** The distance from a value's expiry field to its name: expiry, name length and kind letter. */
const expiryBefore = 9;

/** Returns the offsets of the row's values, or undefined unless all are visible. */
function valueOffsetsOf(row: Row, wall: number, flushedAt: number): number[] | undefined {
  const kind = rowKind(row);
  const reader = isCollectionKind(kind) ? namedValuesOf(row) : undefined;
  if (reader === undefined) return undefined;
  const letter = letterOf(kind).charCodeAt(0);
  const offsets: number[] = [];
  let lastName = 0;
  let lastLength = -1;
  for (let left = reader.u32(); left > 0; left--) {
    const originBytes = (reader.u16() & ORIGIN_BIT) === 0 ? 0 : ORIGIN_BYTES;
    reader.skip(6); // counter
    const time = reader.u48();
    reader.skip(2); // logical
    const expireAt = reader.u48();
    const length = reader.u16();
    const name = reader.offset;
    reader.skip(length);
    if (time <= flushedAt || hasExpired(expireAt, wall) || length === 0) return undefined;
    if (length === lastLength && isSameAt(row, name, lastName, length)) return undefined;
    lastName = name;
    lastLength = length;
    if (row[name] === letter) {
      const bytes = reader.u32();
      if (bytes < originBytes) return undefined;
      offsets.push(name + 1, name + length, reader.offset, reader.offset + bytes - originBytes);
      reader.skip(bytes);
    } else if (length === 1 && row[name] === EXPIRY_NAME.charCodeAt(0)) {
      const lifetime = expiryOf(reader.blob());
      if (lifetime.begunAt !== 0 || hasExpired(lifetime.expireAt, wall)) return undefined;
    } else return undefined;
  }
  return offsets.length === 0 ? undefined : offsets;
}

function hasExpired(expireAt: number, wall: number): boolean {
  return expireAt !== 0 && expireAt <= wall;
}

/** Compares from the end, where adjacent sorted names differ. */
function isSameAt(bytes: Uint8Array, one: number, other: number, length: number): boolean {
  for (let i = length - 1; i >= 0; i--) if (bytes[one + i] !== bytes[other + i]) return false;
  return true;
}

class ValuesInRow implements Values {
  readonly kind: number;
  readonly isClosed = false;
  readonly size: number;
  readonly #row: Row;
  readonly #offsets: readonly number[];

  constructor(row: Row, offsets: readonly number[]) {
    this.kind = rowKind(row);
    this.size = offsets.length / offsetsPerValue;
    this.#row = row;
    this.#offsets = offsets;
  }

  get inRow(): NonNullable<Values['inRow']> {
    return { row: this.#row, offsets: this.#offsets };
  }

  get(name: ByteString): NamedValue | undefined {
    const offsets = this.#offsets;
    let [low, high] = [0, this.size];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const at = middle * offsetsPerValue;
      const order = this.#compare(offsets[at]!, offsets[at + 1]!, name);
      if (order < 0) low = middle + 1;
      else if (order > 0) high = middle;
      else {
        const value = this.#row.subarray(offsets[at + 2], offsets[at + 3]);
        return { value, expireAt: readU48(this.#row, offsets[at]! - expiryBefore) };
      }
    }
    return undefined;
  }

  #compare(from: number, to: number, name: ByteString): number {
    const length = Math.min(to - from, name.length);
    for (let i = 0; i < length; i++) {
      const order = this.#row[from + i]! - name.charCodeAt(i);
      if (order !== 0) return order;
    }
    return to - from - name.length;
  }

  pairs(): [Uint8Array, Uint8Array][] {
    const { buffer, byteOffset } = this.#row;
    const offsets = this.#offsets;
    const pairs: [Uint8Array, Uint8Array][] = [];
    for (let at = 0; at < offsets.length; at += offsetsPerValue) {
      const name = offsets[at]!;
      const value = offsets[at + 2]!;
      pairs.push([
        new Uint8Array(buffer, byteOffset + name, offsets[at + 1]! - name),
        new Uint8Array(buffer, byteOffset + value, offsets[at + 3]! - value),
      ]);
    }
    return pairs;
  }
}

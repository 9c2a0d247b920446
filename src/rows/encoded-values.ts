/**
 * A collection's values, read in place from the encoded row (format: `siblings.ts`).
 *
 * This works if every value in the row is visible: none has expired, none was written concurrently, and there
 * are no counters or parts. That is the usual case, and it avoids the several objects per value that decoding allocates.
 */

import { type ByteString, byteString, isTextAt, readU16, readU32, readU48 } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { type Spans, viewsOf } from '../base/spans.ts';
import type { HlcReading } from '../causality/hlc.ts';
import {
  DELETED_NAME,
  EXPIRY_NAME,
  expiryOf,
  isCollectionKind,
  KIND_CHUNKED,
  LIFETIME_NONE,
  type Lifetime,
  letterOf,
  partsLetterOf,
} from './names.ts';
import type { Entry, NamedValue, Part } from './part.ts';
import { type Row, rowKind } from './row.ts';
import { COUNTER_BIT, NAMED_VALUE, namedValuesOf, ORIGIN_BIT, ORIGIN_BYTES } from './siblings.ts';
import { ALL_VISIBLE, type Visibility } from './visibility.ts';

/**
 * Offsets per value: the start (after the kind letter) and end of its name, and the start and end of its
 * bytes.
 */
const offsetsPerValue = 4;
/** The distance from the start of a value to the first of these offsets. */
const nameAt = NAMED_VALUE.name + 1;

export class EncodedValues {
  readonly kind: number;
  readonly isClosed = false;
  readonly hasParts = false;
  readonly size: number;
  readonly row: Row;
  readonly offsets: readonly number[];
  /** `LIFETIME_NONE` if the row has no expiry marker. */
  readonly lifetime: Lifetime;
  /** Caches `row.buffer`, whose getter is a call into the V8 runtime. */
  #buffer: ArrayBufferLike | undefined = undefined;

  private constructor(row: Row, offsets: readonly number[], lifetime: Lifetime) {
    this.kind = rowKind(row);
    this.size = offsets.length / offsetsPerValue;
    this.row = row;
    this.offsets = offsets;
    this.lifetime = lifetime;
  }

  /**
   * Returns undefined unless the row has values, and all are visible.
   * @throws CodedError if the row is malformed
   */
  static of(row: Row, visibility: Visibility): EncodedValues | undefined {
    const values = EncodedValues.#scan(row, visibility, undefined);
    return values?.size === 0 ? undefined : values;
  }

  /**
   * Like `of`, for the values that remain in the head row of a large collection. There may be none, and they may have expired or been
   * flushed. Returns undefined unless the row begins with the digest of `series`, and has no other.
   */
  static ofHead(row: Row, series: ByteString): EncodedValues | undefined {
    return EncodedValues.#scan(row, ALL_VISIBLE, series);
  }

  static #scan(row: Row, visibility: Visibility, series: ByteString | undefined): EncodedValues | undefined {
    const kind = rowKind(row);
    const reader = isCollectionKind(kind) && kind !== KIND_CHUNKED ? namedValuesOf(row) : undefined;
    if (reader === undefined) return undefined;
    const count = reader.u32();
    const { wall } = visibility;
    const hasFlush = visibility.mayBeFlushed(0);
    const letter = letterOf(kind).charCodeAt(0);
    const offsets: number[] = [];
    let lifetime = LIFETIME_NONE;
    let lastName = 0;
    let lastLength = -1;
    // This loop is most of the cost of a read, so it checks the row's length once for each value, and not for each field.
    for (let left = count, at = reader.offset; left > 0; left--) {
      const name = at + NAMED_VALUE.name;
      const length = readU16(row, at + NAMED_VALUE.nameLength);
      const value = name + length + 4;
      const end = value + readU32(row, value - 4);
      if (end > row.length) throw new CodedError('corrupt', 'none', 'a value extends beyond its row');
      const flags = readU16(row, at);
      const originBytes = (flags & ORIGIN_BIT) === 0 ? 0 : ORIGIN_BYTES;
      if ((flags & COUNTER_BIT) !== 0 || length === 0 || end - value < originBytes) return undefined;
      if (hasFlush && visibility.mayBeFlushed(readU48(row, at + NAMED_VALUE.time))) return undefined;
      if (wall > 0 && hasExpired(readU48(row, at + NAMED_VALUE.expireAt), wall)) return undefined;
      if (length === lastLength && isSameAt(row, name, lastName, length)) return undefined;
      lastName = name;
      lastLength = length;
      if (series !== undefined && left === count) {
        if (length !== 1 + series.length || !isTextAt(row, name, partsLetterOf(kind) + series))
          return undefined;
      } else if (row[name] === letter) offsets.push(name + 1, name + length, value, end - originBytes);
      else if (length === 1 && row[name] === EXPIRY_NAME.charCodeAt(0) && originBytes === 0) {
        lifetime = expiryOf(row.subarray(value, end));
        if (lifetime.begunAt !== 0 || hasExpired(lifetime.expireAt, wall)) return undefined;
      } else if (series === undefined || row[name] !== DELETED_NAME.charCodeAt(0)) return undefined;
      at = end;
    }
    return new EncodedValues(row, offsets, lifetime);
  }

  /** The total length of all names and values. */
  get bytes(): number {
    const { offsets } = this;
    let bytes = 0;
    for (let at = 0; at < offsets.length; at += 2) bytes += offsets[at + 1]! - offsets[at]!;
    return bytes;
  }

  /** See `Collection.nextExpiry`. */
  get nextExpiry(): number {
    let next = this.lifetime.expireAt;
    for (let rank = 0; rank < this.size; rank++) {
      const expireAt = readU48(this.row, this.startOf(rank) + NAMED_VALUE.expireAt);
      if (expireAt !== 0 && (next === 0 || expireAt < next)) next = expireAt;
    }
    return next;
  }

  get(name: ByteString): NamedValue | undefined {
    const rank = this.rankOf(name);
    return rank < 0 ? undefined : this.valueAt(rank);
  }

  /**
   * Returns the rank of a name. If it is missing, returns the complement (`~`) of the rank that it would get.
   * @param likely the rank at which the search begins
   */
  rankOf(name: ByteString, likely: number = this.size >>> 1): number {
    const { offsets } = this;
    let low = 0;
    let high = this.size;
    for (let middle = Math.min(likely, high - 1); low < high; middle = (low + high) >>> 1) {
      const at = middle * offsetsPerValue;
      const order = this.#compare(offsets[at]!, offsets[at + 1]!, name);
      if (order < 0) low = middle + 1;
      else if (order > 0) high = middle;
      else return middle;
    }
    return ~low;
  }

  #compare(from: number, to: number, name: ByteString): number {
    const { row } = this;
    const length = Math.min(to - from, name.length);
    for (let i = 0; i < length; i++) {
      const order = row[from + i]! - name.charCodeAt(i);
      if (order !== 0) return order;
    }
    return to - from - name.length;
  }

  nameAt(rank: number): ByteString {
    const at = rank * offsetsPerValue;
    return byteString(this.row, this.offsets[at], this.offsets[at + 1]);
  }

  valueAt(rank: number): NamedValue {
    const { row, offsets } = this;
    const start = this.startOf(rank);
    const at = rank * offsetsPerValue;
    const end = offsets[at + 3]!;
    return {
      value: this.#view(offsets[at + 2]!, end),
      expireAt: readU48(row, start + NAMED_VALUE.expireAt),
      origin: readingAt(row, hasOrigin(row, start) ? end : start + NAMED_VALUE.time),
    };
  }

  /** Returns the offset in the row at which the value of a rank starts. For `size`, that is the end of the last. */
  startOf(rank: number): number {
    const { offsets } = this;
    if (rank < this.size) return offsets[rank * offsetsPerValue]! - nameAt;
    return offsets.at(-1)! + (hasOrigin(this.row, this.startOf(rank - 1)) ? ORIGIN_BYTES : 0);
  }

  #view(from: number, to: number): Uint8Array {
    this.#buffer ??= this.row.buffer;
    return new Uint8Array(this.#buffer, this.row.byteOffset + from, to - from);
  }

  /** The names and values, alternating. */
  get spans(): Spans {
    return { bytes: this.row, offsets: this.offsets };
  }

  /** Returns the values with ranks in [`from`, `to`). */
  valueSpans(from: number, to: number): Spans {
    const offsets: number[] = [];
    for (let at = from * offsetsPerValue; at < to * offsetsPerValue; at += offsetsPerValue)
      offsets.push(this.offsets[at + 2]!, this.offsets[at + 3]!);
    return { bytes: this.row, offsets };
  }

  pairs(): [Uint8Array, Uint8Array][] {
    const views = viewsOf(this.spans);
    return Array.from({ length: this.size }, (_, rank) => [views[2 * rank]!, views[2 * rank + 1]!]);
  }

  /** Returns the entries in order. Each decodes its name and value on first use. */
  entries(head: Part): Entry[] {
    const entries: Entry[] = [];
    for (let rank = 0; rank < this.size; rank++) entries.push(new EncodedEntry(this, rank, head));
    return entries;
  }
}

class EncodedEntry implements Entry {
  part: Part | undefined;
  readonly #values: EncodedValues;
  readonly #rank: number;
  #name: ByteString | undefined = undefined;
  #value: Entry['value'] = undefined;

  constructor(values: EncodedValues, rank: number, head: Part) {
    this.#values = values;
    this.#rank = rank;
    this.part = head;
  }

  get name(): ByteString {
    this.#name ??= this.#values.nameAt(this.#rank);
    return this.#name;
  }

  get value(): Entry['value'] {
    this.#value ??= this.#values.valueAt(this.#rank);
    return this.#value;
  }

  set value(value: Entry['value']) {
    this.#value = value;
  }
}

/** Returns true if the value that starts at `start` ends with its origin. */
export function hasOrigin(bytes: Uint8Array, start: number): boolean {
  return ((bytes[start]! << 8) & ORIGIN_BIT) !== 0;
}

function readingAt(row: Row, at: number): HlcReading {
  return { time: readU48(row, at), logical: (row[at + 6]! << 8) | row[at + 7]! };
}

function hasExpired(expireAt: number, wall: number): boolean {
  return expireAt !== 0 && expireAt <= wall;
}

/** Compares from the end, where adjacent sorted names differ. */
function isSameAt(bytes: Uint8Array, one: number, other: number, length: number): boolean {
  for (let i = length - 1; i >= 0; i--) if (bytes[one + i] !== bytes[other + i]) return false;
  return true;
}

/**
 * The names of a collection's values. The first letter gives the collection's kind, and the rest is the hash
 * field, set member, list position, and so on. Names with a capital letter hold the head row's part digests
 * (`parts.ts`). A plain value has no name.
 */

import { type ByteString, readU48, writeU48 } from '../base/bytes.ts';
import { KIND_STRING } from './row.ts';

/** The row kinds of collections. */
export const KIND_HASH = 16;
export const KIND_SET = 17;
export const KIND_SORTED_SET = 18;
export const KIND_LIST = 19;
export const KIND_STREAM = 20;
/** A string in chunks (`chunked-string.ts`). */
export const KIND_CHUNKED = 21;
/** A JSON document (`document.ts`). */
export const KIND_JSON = 22;
/** The pseudo-kind of markers, which describe the whole collection. */
const kindMarker = 15;

const letters: ReadonlyMap<number, string> = new Map([
  [KIND_HASH, 'h'],
  [KIND_SET, 's'],
  [KIND_SORTED_SET, 'z'],
  [KIND_LIST, 'l'],
  [KIND_STREAM, 'x'],
  [KIND_CHUNKED, 'b'],
  [KIND_JSON, 'j'],
]);

/** The name of the marker that holds the collection's expiry. */
export const EXPIRY_NAME: ByteString = 't';
/** The name of the marker that records which values in the parts were deleted (`parts.ts`). */
export const DELETED_NAME: ByteString = 'd';
/** The name of the marker that is written once, when a string becomes chunked. Without it, the chunks are dead. */
export const ANCHOR_NAME: ByteString = 'a';
/** The name of a string that is a counter (`counter.ts`). */
export const COUNTER_NAME: ByteString = 'c';

const kinds: ReadonlyMap<string, number> = new Map([
  ...[...letters].flatMap(([kind, letter]): [string, number][] => [
    [letter, kind],
    [letter.toUpperCase(), kind],
  ]),
  [EXPIRY_NAME, kindMarker],
  [DELETED_NAME, kindMarker],
  [ANCHOR_NAME, kindMarker],
]);

/** The same, indexed by character code, because it is consulted for every value read. */
const kindsByCode = Uint8Array.from(
  { length: 256 },
  (_, code) => kinds.get(String.fromCharCode(code)) ?? KIND_STRING,
);

/** Returns true if the name is that of a marker rather than a value. */
export function isMarkerName(name: ByteString | undefined): boolean {
  return name === EXPIRY_NAME || name === DELETED_NAME || name === ANCHOR_NAME;
}

export function isCollectionKind(kind: number): boolean {
  return kind > kindMarker && letters.has(kind);
}

/** Returns the name prefix of a collection kind. */
export function letterOf(kind: number): string {
  return letters.get(kind)!;
}

/** Returns the name prefix of the kind's part digests. */
export function partsLetterOf(kind: number): string {
  return letterOf(kind).toUpperCase();
}

export function isSeriesName(name: ByteString): boolean {
  const letter = name.charCodeAt(0);
  return letter >= 0x41 && letter <= 0x5a;
}

/** Returns the kind of collection that a name belongs to, or `KIND_STRING` if there is no name. */
export function kindOfName(name: ByteString | undefined): number {
  return name === undefined || name === '' ? KIND_STRING : kindsByCode[name.charCodeAt(0)]!;
}

/** A collection's lifetime, in milliseconds. */
export interface Lifetime {
  /** The wall-clock time at which the whole collection expires; 0 for never. */
  readonly expireAt: number;
  /**
   * The timestamp at which the key's previous collection expired, or 0. Older values belong to that one, even
   * if they arrive later.
   */
  readonly begunAt: number;
  /**
   * The timestamp offset at the time of writing. Values timestamped before `expireAt + offsetMs` expire with
   * the collection.
   */
  readonly offsetMs: number;
}

export const LIFETIME_NONE: Lifetime = { expireAt: 0, begunAt: 0, offsetMs: 0 };

/** A zero offset is omitted. */
const lifetimeBytes = 12;
const lifetimeWithOffsetBytes = 18;

/** Encodes the value of the `EXPIRY_NAME` marker. */
export function expiryValue({ expireAt, begunAt, offsetMs }: Lifetime): Uint8Array {
  const value = new Uint8Array(offsetMs === 0 ? lifetimeBytes : lifetimeWithOffsetBytes);
  writeU48(value, 0, expireAt);
  writeU48(value, 6, begunAt);
  if (offsetMs !== 0) writeU48(value, 12, offsetMs);
  return value;
}

export function expiryOf(value: Uint8Array): Lifetime {
  const hasOffset = value.length === lifetimeWithOffsetBytes;
  if (!hasOffset && value.length !== lifetimeBytes) return LIFETIME_NONE;
  return {
    expireAt: readU48(value, 0),
    begunAt: readU48(value, 6),
    offsetMs: hasOffset ? readU48(value, 12) : 0,
  };
}

/**
 * Names of the values in a collection. The first letter of a name says what kind of collection it belongs to; what follows is the
 * field of a hash, the member of a set, a position in a list, and so on. A capital letter begins the names under which a head tells of its
 * parts (`parts.ts`). A plain value has no name.
 */

import { type ByteString, readU48, writeU48 } from '../base/bytes.ts';
import { KIND_STRING } from './row.ts';

/** Kinds of rows that are collections. */
export const KIND_HASH = 16;
export const KIND_SET = 17;
export const KIND_SORTED_SET = 18;
export const KIND_LIST = 19;
export const KIND_STREAM = 20;
/** No kind of value: what is said of the collection beside its values. */
const kindAside = 15;

const letters: ReadonlyMap<number, string> = new Map([
  [KIND_HASH, 'h'],
  [KIND_SET, 's'],
  [KIND_SORTED_SET, 'z'],
  [KIND_LIST, 'l'],
  [KIND_STREAM, 'x'],
]);

/** The one name under which the time of expiry of a collection stands. */
export const EXPIRY_NAME: ByteString = 't';
/** The one under which stands what was deleted of its parts (`parts.ts`). */
export const DELETED_NAME: ByteString = 'd';

const kinds: ReadonlyMap<string, number> = new Map([
  ...[...letters].flatMap(([kind, letter]): [string, number][] => [
    [letter, kind],
    [letter.toUpperCase(), kind],
  ]),
  [EXPIRY_NAME, kindAside],
  [DELETED_NAME, kindAside],
]);

/** The same by the code of the letter: it is asked of each value that is read. */
const kindsByCode = Uint8Array.from(
  { length: 256 },
  (_, code) => kinds.get(String.fromCharCode(code)) ?? KIND_STRING,
);

/** Whether a name is that of no value, but of something that is said of the whole. */
export function isAside(name: ByteString | undefined): boolean {
  return name === EXPIRY_NAME || name === DELETED_NAME;
}

export function isCollectionKind(kind: number): boolean {
  return kind > kindAside && letters.has(kind);
}

/** Of a kind of collection. */
export function letterOf(kind: number): string {
  return letters.get(kind)!;
}

/** What begins the names that tell of its parts. */
export function partsLetterOf(kind: number): string {
  return letterOf(kind).toUpperCase();
}

export function isSeriesName(name: ByteString): boolean {
  const letter = name.charCodeAt(0);
  return letter >= 0x41 && letter <= 0x5a;
}

/** What kind of collection a value belongs to; `KIND_STRING` without a name. */
export function kindOfName(name: ByteString | undefined): number {
  return name === undefined || name === '' ? KIND_STRING : kindsByCode[name.charCodeAt(0)]!;
}

/** The time of a collection, milliseconds. */
export interface Lifetime {
  /** The wall time at which all of it expires; 0 never. */
  readonly expireAt: number;
  /** The timestamp at which the one before it had expired: what was written earlier went with that, whoever hands it in. Else 0. */
  readonly begunAt: number;
  /** The timestamp offset when this was written: values stamped before `expireAt + offsetMs` expire with the collection. */
  readonly offsetMs: number;
}

export const LIFETIME_NONE: Lifetime = { expireAt: 0, begunAt: 0, offsetMs: 0 };

/** The offset is left out where it is zero, which is the form that nodes of protocol 6 read. */
const lifetimeBytes = 12;
const lifetimeWithOffsetBytes = 18;

/** The value under `EXPIRY_NAME`. */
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

/**
 * Reads a document in place. A document is stored as *canonical* JSON text (`canonical.ts`), and a value in it is a span of bytes. Nothing
 * builds a tree, so reading or changing one field costs a scan up to that field, and numbers and the order of members stay as they are.
 */

import { byteString, utf8Text } from '../base/bytes.ts';

/** Canonical JSON text in UTF-8. The functions here assume that, and do not validate it. */
export type JsonText = Uint8Array;

/** The bytes of one value, from `start` up to `end`. */
export interface Span {
  readonly start: number;
  readonly end: number;
}

/** An element of an array, or the value of an object's member. */
export interface Child extends Span {
  /** Where the member's quoted name begins. It ends at the colon before `start`. For an element, it is `start`. */
  readonly nameStart: number;
}

/** The names that `JSON.TYPE` reports. A number with a fraction or an exponent is no integer. */
export type JsonType = 'null' | 'boolean' | 'integer' | 'number' | 'string' | 'array' | 'object';

export const QUOTE = 0x22;
export const COMMA = 0x2c;
export const COLON = 0x3a;
export const OPEN_ARRAY = 0x5b;
export const BACKSLASH = 0x5c;
export const CLOSE_ARRAY = 0x5d;
export const OPEN_OBJECT = 0x7b;
export const CLOSE_OBJECT = 0x7d;

export function rootOf(text: JsonText): Span {
  return { start: 0, end: text.length };
}

/** Returns a view of a value, which is itself a document. */
export function textAt(text: JsonText, { start, end }: Span): JsonText {
  return text.subarray(start, end);
}

export function typeAt(text: JsonText, span: Span): JsonType {
  switch (String.fromCharCode(text[span.start]!)) {
    case '{':
      return 'object';
    case '[':
      return 'array';
    case '"':
      return 'string';
    case 'n':
      return 'null';
    case 't':
    case 'f':
      return 'boolean';
    default:
      return /[.e]/.test(byteString(text, span.start, span.end)) ? 'number' : 'integer';
  }
}

/** Returns the position after the string whose opening quote is at `start`. */
export function endOfString(text: JsonText, start: number): number {
  let at = start + 1;
  for (let byte = text[at]; byte !== QUOTE && byte !== undefined; byte = text[at])
    at += byte === BACKSLASH ? 2 : 1;
  return at + 1;
}

/** Returns the position after the value that begins at `start`. */
export function endOfValue(text: JsonText, start: number): number {
  let depth = 0;
  let at = start;
  while (at < text.length) {
    const byte = text[at]!;
    if (byte === QUOTE) {
      at = endOfString(text, at);
      continue;
    }
    if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) depth++;
    else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) {
      if (depth-- === 0) break;
    } else if (byte === COMMA && depth === 0) break;
    at++;
  }
  return at;
}

/** Returns the child of an array or object that follows `previous`, or else its first one. A scalar has none. */
export function nextChild(text: JsonText, parent: Pick<Span, 'start'>, previous?: Span): Child | undefined {
  if (previous === undefined ? !hasChildren(text, parent.start) : text[previous.end] !== COMMA)
    return undefined;
  const nameStart = (previous?.end ?? parent.start) + 1;
  const start = text[parent.start] === OPEN_OBJECT ? endOfString(text, nameStart) + 1 : nameStart;
  return { nameStart, start, end: endOfValue(text, start) };
}

/** Returns true if the value that begins at `start` is an array or object that is not empty. */
export function hasChildren(text: JsonText, start: number): boolean {
  if (text[start] === OPEN_ARRAY) return text[start + 1] !== CLOSE_ARRAY;
  return text[start] === OPEN_OBJECT && text[start + 1] !== CLOSE_OBJECT;
}

export function* childrenOf(text: JsonText, parent: Span): Generator<Child, void, void> {
  for (let child = nextChild(text, parent); child !== undefined; child = nextChild(text, parent, child))
    yield child;
}

/** Returns a member's name as a JSON string, with its quotes. */
export function nameSpanOf({ nameStart, start }: Child): Span {
  return { start: nameStart, end: start - 1 };
}

/**
 * Returns undefined also if the parent is no object.
 * @param name as a canonical JSON string (`stringText`), so that equal names have equal bytes
 */
export function memberOf(text: JsonText, parent: Span, name: JsonText): Child | undefined {
  const nameStart = seekMember(text, parent.start, name);
  if (nameStart < 0) return undefined;
  const start = nameStart + name.length + 1;
  return { nameStart, start, end: endOfValue(text, start) };
}

/**
 * Returns the `nameStart` of a member of the value at `start`, without reading the member's value. If there is no such member, returns the
 * complement (`~`) of the position at which the search ended.
 */
export function seekMember(text: JsonText, start: number, name: JsonText): number {
  if (text[start] !== OPEN_OBJECT || !hasChildren(text, start)) return ~start;
  let at = start;
  do {
    if (isAt(text, at + 1, name)) return at + 1;
    at = endOfValue(text, endOfString(text, at + 1) + 1);
  } while (text[at] === COMMA);
  return ~at;
}

/** Like `seekMember`, for an element of an array. */
export function seekElement(text: JsonText, start: number, index: number): number {
  if (text[start] !== OPEN_ARRAY || !hasChildren(text, start)) return ~start;
  let at = start;
  for (let skipped = 0; skipped < index; skipped++) {
    at = endOfValue(text, at + 1);
    if (text[at] !== COMMA) return ~at;
  }
  return at + 1;
}

function isAt(text: JsonText, start: number, part: JsonText): boolean {
  for (let at = 1; at < part.length; at++) if (text[start + at] !== part[at]) return false;
  return true;
}

export function stringAt(text: JsonText, span: Span): string {
  return JSON.parse(utf8Text(textAt(text, span)));
}

/** An integer is a bigint, of at most 64 bits. */
export function numberAt(text: JsonText, span: Span): bigint | number {
  const digits = byteString(text, span.start, span.end);
  return /[.e]/.test(digits) ? Number(digits) : BigInt(digits);
}

/** Returns the number of arrays and objects around the innermost value of a span; 0 for a scalar. */
export function depthOf(text: JsonText, { start, end }: Span): number {
  let [depth, deepest] = [0, 0];
  for (let at = start; at < end; at = text[at] === QUOTE ? endOfString(text, at) : at + 1) {
    if (text[at] === OPEN_ARRAY || text[at] === OPEN_OBJECT) deepest = Math.max(deepest, ++depth);
    else if (text[at] === CLOSE_ARRAY || text[at] === CLOSE_OBJECT) depth--;
  }
  return deepest;
}

/**
 * Reads a document in place. A document is stored as *canonical* JSON text (`canonical.ts`), and a value in it is a span of bytes. Nothing
 * builds a tree of all values, so reading one field costs a scan up to that field, and numbers and the order of members stay as they are.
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

/** Returns true if a value with this first byte is an array or an object. */
export function isContainer(byte: number | undefined): boolean {
  return byte === OPEN_ARRAY || byte === OPEN_OBJECT;
}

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

/** Returns true if the value that begins at `start` is an array or object that is not empty. */
export function hasChildren(text: JsonText, start: number): boolean {
  if (text[start] === OPEN_ARRAY) return text[start + 1] !== CLOSE_ARRAY;
  return text[start] === OPEN_OBJECT && text[start + 1] !== CLOSE_OBJECT;
}

/** Scans each child. A request that goes on into the children needs an `Outline`, or it would scan them again at each level. */
export function* childrenOf(text: JsonText, parent: Span): Generator<Child, void, void> {
  if (!hasChildren(text, parent.start)) return;
  let end = parent.start;
  do {
    const nameStart = end + 1;
    const start = text[parent.start] === OPEN_OBJECT ? endOfString(text, nameStart) + 1 : nameStart;
    end = endOfValue(text, start);
    yield { nameStart, start, end };
  } while (text[end] === COMMA);
}

/** Returns a member's name as a JSON string, with its quotes. */
export function nameSpanOf({ nameStart, start }: Child): Span {
  return { start: nameStart, end: start - 1 };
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

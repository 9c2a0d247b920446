/**
 * Detects values that are JSON. The text is kept verbatim, because parsing and reserializing it would round large numbers.
 * It is checked without `JSON.parse`, whose objects take up to 80 times the memory of their text.
 */

import { byteString } from './bytes.ts';

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const lenientUtf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/** Arrays and objects may be nested this deep, as in Go's `encoding/json`. */
export const JSON_DEPTH_MAX = 10_000;

/** Up to this size, copying ASCII is cheaper than a call of the decoder. */
const copiedBytesMax = 32;
/** Up to this size, decoding malformed bytes is cheaper than the exception of the strict decoder. */
const decodedLenientlyBytesMax = 1024;

function isAscii(bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length; at++) if (bytes[at]! >= 0x80) return false;
  return true;
}

/** A sample of this length nearly always reveals binary data. */
const sampledBytes = 16;

/** Returns true if one of the first bytes is a continuation byte where none may be, or is none where one must be. */
function startsMalformed(bytes: Uint8Array): boolean {
  const end = Math.min(bytes.length, sampledBytes);
  for (let at = 1; at < end; at++) {
    const previous = bytes[at - 1]!;
    if ((bytes[at]! & 0xc0) === 0x80 ? previous < 0x80 : previous >= 0xc0) return true;
  }
  return false;
}

/** Decodes strict UTF-8. Returns undefined if the bytes are malformed. */
export function strictUtf8Text(bytes: Uint8Array): string | undefined {
  if (bytes.length <= copiedBytesMax && isAscii(bytes)) return byteString(bytes);
  // Either decoder takes ten times as long for binary data as for text.
  if (startsMalformed(bytes)) return undefined;
  if (bytes.length <= decodedLenientlyBytesMax) {
    const text = lenientUtf8.decode(bytes);
    if (!text.includes('\ufffd')) return text;
    // The replacement character stands for malformed bytes, unless the input holds it.
    if (!bytes.some((byte, at) => byte === 0xef && bytes[at + 1] === 0xbf && bytes[at + 2] === 0xbd))
      return undefined;
  }
  try {
    return utf8.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Returns the bytes as text if they are valid JSON, and undefined otherwise. */
export function jsonTextOf(bytes: Uint8Array): string | undefined {
  return scanJson(bytes).error === undefined ? strictUtf8Text(bytes) : undefined;
}

export interface JsonScan {
  /** Why the bytes are not JSON, or undefined if they are. */
  readonly error: string | undefined;
  /** True if there is whitespace outside strings. */
  readonly hasWhitespace: boolean;
}

const codeOf = (letter: string): number => letter.charCodeAt(0);
const quote = codeOf('"');
const backslash = codeOf('\\');
const space = codeOf(' ');
const comma = codeOf(',');
const colon = codeOf(':');
const minus = codeOf('-');
const zero = codeOf('0');
const arrayStart = codeOf('[');
const arrayEnd = codeOf(']');
const objectStart = codeOf('{');
const objectEnd = codeOf('}');

/** What the next token must be. A closing bracket may also take the place of the first name or value. */
type Expected = 'value' | 'name' | 'colon' | 'separator';

/** Checks the syntax of JSON (RFC 8259). It does not check that strings are UTF-8. */
export function scanJson(bytes: Uint8Array): JsonScan {
  /** The closing brackets that were awaited outside each open array or object. */
  const outerClosers: number[] = [];
  let closer = -1;
  let mayClose = false;
  let expected: Expected = 'value';
  let hasWhitespace = false;
  let at = 0;
  while (at >= 0 && at < bytes.length) {
    const byte = bytes[at]!;
    if (byte <= space && (byte === space || byte === 10 || byte === 13 || byte === 9)) {
      hasWhitespace = true;
      at++;
    } else if (byte === closer && mayClose) {
      closer = outerClosers.pop()!;
      expected = 'separator';
      at++;
    } else if (expected === 'separator') {
      at = byte === comma && closer >= 0 ? at + 1 : ~at;
      expected = closer === objectEnd ? 'name' : 'value';
      mayClose = false;
    } else if (expected === 'name') {
      at = byte === quote ? stringEnd(bytes, at + 1) : ~at;
      expected = 'colon';
      mayClose = false;
    } else if (expected === 'colon') {
      at = byte === colon ? at + 1 : ~at;
      expected = 'value';
    } else if (byte === arrayStart || byte === objectStart) {
      if (outerClosers.push(closer) > JSON_DEPTH_MAX)
        return { error: `it is nested more than ${JSON_DEPTH_MAX} levels deep`, hasWhitespace };
      closer = byte === arrayStart ? arrayEnd : objectEnd;
      expected = byte === arrayStart ? 'value' : 'name';
      mayClose = true;
      at++;
    } else {
      at = byte === quote ? stringEnd(bytes, at + 1) : literalEnd(bytes, at);
      expected = 'separator';
      mayClose = true;
    }
  }
  if (at < 0 && ~at < bytes.length) return { error: `byte ${~at} is unexpected`, hasWhitespace };
  const isComplete = at >= 0 && expected === 'separator' && closer < 0;
  return { error: isComplete ? undefined : 'it ends too early', hasWhitespace };
}

// Each of the following returns the position after its token, or the complement (`~`) of that of the first wrong byte.

/** @param from the position after the opening quote */
function stringEnd(bytes: Uint8Array, from: number): number {
  let at = from;
  while (at >= 0 && at < bytes.length) {
    const byte = bytes[at]!;
    if (byte === quote) return at + 1;
    if (byte < space) return ~at;
    at = byte === backslash ? escapeEnd(bytes, at + 1) : at + 1;
  }
  return at < 0 ? at : ~at;
}

function isOneOf(letters: string, byte: number | undefined): boolean {
  return byte !== undefined && letters.includes(String.fromCharCode(byte));
}

function escapeEnd(bytes: Uint8Array, from: number): number {
  if (bytes[from] !== codeOf('u')) return isOneOf('"\\/bfnrt', bytes[from]) ? from + 1 : ~from;
  for (let at = from + 1; at < from + 5; at++) if (!isOneOf('0123456789abcdefABCDEF', bytes[at])) return ~at;
  return from + 5;
}

function literalEnd(bytes: Uint8Array, from: number): number {
  const first = bytes[from];
  if (first === codeOf('t')) return wordEnd(bytes, from, 'true');
  if (first === codeOf('f')) return wordEnd(bytes, from, 'false');
  return first === codeOf('n') ? wordEnd(bytes, from, 'null') : numberEnd(bytes, from);
}

function wordEnd(bytes: Uint8Array, from: number, word: string): number {
  for (let at = 1; at < word.length; at++) if (bytes[from + at] !== word.charCodeAt(at)) return ~(from + at);
  return from + word.length;
}

function numberEnd(bytes: Uint8Array, from: number): number {
  let at = bytes[from] === minus ? from + 1 : from;
  at = bytes[at] === zero ? at + 1 : digitsEnd(bytes, at);
  if (at >= 0 && bytes[at] === codeOf('.')) at = digitsEnd(bytes, at + 1);
  if (at < 0 || (bytes[at] !== codeOf('e') && bytes[at] !== codeOf('E'))) return at;
  return digitsEnd(bytes, isOneOf('+-', bytes[at + 1]) ? at + 2 : at + 1);
}

function digitsEnd(bytes: Uint8Array, from: number): number {
  let at = from;
  while (at < bytes.length && (bytes[at]! - zero) >>> 0 <= 9) at++;
  return at > from ? at : ~at;
}

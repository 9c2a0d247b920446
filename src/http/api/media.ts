/**
 * Content negotiation for values. Values are stored as the same bytes that a Redis client sees, without a
 * content type. A reader selects a representation with `?as=` or `Accept`. By default a value is labelled
 * `application/json` if it is valid JSON, and `application/octet-stream` otherwise. The body is always the
 * stored bytes (docs/reference/http.md).
 */

import { isUtf8 } from 'node:buffer';
import { isTextAt } from '../../base/bytes.ts';
import { hasJsonSyntax, withoutWhitespace } from '../../json/verbatim.ts';
import { notDone, notWritten, Problem } from './problem.ts';

export type Representation = 'json' | 'text' | 'bytes';

export const MEDIA_TYPES: Readonly<Record<Representation, string>> = {
  json: 'application/json',
  text: 'text/plain; charset=utf-8',
  bytes: 'application/octet-stream',
};

/** The type of the JSON that Dure itself builds. */
export const JSON_TEXT_TYPE = 'application/json; charset=utf-8';

/** Allowance in bytes for whitespace in a JSON body, which is removed before the value is stored. */
export const WHITESPACE_BYTES_MAX: number = 16 * 1024;

/**
 * Larger values are checked for JSON only if the reader asks for nothing else, because parsing them is slow.
 */
const sniffBytesMax = 1024 * 1024;

/** Returns true if the content type is JSON, or the given type that is based on it. @throws Problem if its charset is not UTF-8 */
export function isJson(contentType: string | undefined, expected = 'application/json'): boolean {
  if (contentType === undefined) return false;
  if (!contentType.includes(';')) return contentType.toLowerCase().trim() === expected;
  const [type = '', ...parameters] = contentType
    .toLowerCase()
    .split(';')
    .map((token) => token.trim());
  if (type !== expected) return false;
  const charset = parameters
    .find((token) => token.startsWith('charset='))
    ?.slice(8)
    .replaceAll('"', '');
  if (charset === undefined || charset === 'utf-8' || charset === 'utf8' || charset === 'us-ascii')
    return true;
  throw notWritten('unsupported-media-type', `JSON is UTF-8, not ${charset}`);
}

/** It skips a leading byte-order mark, as RFC 8259 (8.1) allows, because Windows editors write one. */
const decoder = new TextDecoder();

/** Decodes a JSON request body. @throws Problem `invalid` if it is not UTF-8 */
export function decodeJsonBody(bytes: Uint8Array): string {
  return decoder.decode(utf8BodyOf(bytes));
}

const byteOrderMark = '\xef\xbb\xbf';

/** Returns a JSON body without its byte-order mark. @throws Problem `invalid` if it is not UTF-8 */
export function utf8BodyOf(bytes: Uint8Array): Uint8Array {
  const first = bytes[0];
  const second = bytes[1];
  // JSON contains no zero bytes, so they identify UTF-16 that has no byte-order mark.
  const isUtf16 =
    first === 0 || second === 0 || (first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff);
  if (!isUtf16 && isUtf8(bytes))
    return isTextAt(bytes, 0, byteOrderMark) ? bytes.subarray(byteOrderMark.length) : bytes;
  const description = isUtf16 ? 'the body is UTF-16, and JSON is sent as UTF-8' : 'the body is not UTF-8';
  throw notDone('invalid', description);
}

/** Parses the JSON text of a request, whose size or number of members the caller has bounded. @throws Problem `invalid` */
export function parseJsonBody(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw notJson(error instanceof Error ? error.message : String(error));
  }
}

export function notJson(reason: string): Problem {
  return notDone('invalid', `the body is not JSON: ${reason}`);
}

/**
 * Returns JSON in stored form: whitespace between tokens is removed and everything else is verbatim, which
 * preserves large numbers, key order and escapes.
 * @throws Problem `invalid` if the bytes are not JSON in UTF-8
 */
export function compactJson(bytes: Uint8Array): Uint8Array {
  const json = withoutWhitespace(utf8BodyOf(bytes));
  if (typeof json === 'string') throw notJson(json);
  return json;
}

interface MediaRange {
  readonly type: string;
  readonly quality: number;
}

/** Parses an `Accept` header, skipping malformed entries. */
function rangesOf(accept: string): readonly MediaRange[] {
  const ranges: MediaRange[] = [];
  for (const part of accept.split(',')) {
    const [type = '', ...parameters] = part.split(';').map((token) => token.trim().toLowerCase());
    if (!/^[^\s/]+\/[^\s/]+$/.test(type)) continue;
    const quality = parameters.find((token) => token.startsWith('q='));
    const value = quality === undefined ? 1 : Number(quality.slice(2));
    if (value >= 0 && value <= 1) ranges.push({ type, quality: value });
  }
  return ranges;
}

/** Returns the quality value of the most specific range that matches `type`. */
function qualityOf(type: string, ranges: readonly MediaRange[]): number {
  for (const token of [type, `${type.slice(0, type.indexOf('/'))}/*`, '*/*']) {
    const range = ranges.find((each) => each.type === token);
    if (range !== undefined) return range.quality;
  }
  return 0;
}

const kinds: readonly Representation[] = ['json', 'bytes', 'text'];

function fitsRepresentation(value: Uint8Array, kind: Representation, isJson: boolean): boolean {
  if (kind === 'bytes' || isJson) return true;
  return (kind === 'text' || hasJsonSyntax(value)) && isUtf8(value);
}

/**
 * Chooses the representation of a value.
 * @param as the `as` query parameter
 * @param accept the `Accept` header
 * @param isJson true if the value is known to be JSON
 * @throws Problem `not-acceptable` if the value fits none of the requested representations
 */
export function negotiateRepresentation(
  value: Uint8Array,
  as: Representation | undefined,
  accept: string | undefined,
  isJson = false,
): Representation {
  if (as !== undefined) {
    if (fitsRepresentation(value, as, isJson)) return as;
    const description = { json: 'JSON', text: 'text in UTF-8', bytes: '' };
    throw new Problem('not-acceptable', `the value is not ${description[as]}; ask for it with ?as=bytes`);
  }
  const ranges = accept === undefined || accept === '*/*' ? [] : rangesOf(accept);
  const small = value.length <= sniffBytesMax;
  if (ranges.length === 0) return small && fitsRepresentation(value, 'json', isJson) ? 'json' : 'bytes';
  const preference = (kind: Representation): number => qualityOf(MEDIA_TYPES[kind].split(';')[0]!, ranges);
  const acceptable = kinds
    .filter((kind) => preference(kind) > 0)
    .sort((a, b) => preference(b) - preference(a));
  const only = acceptable.length === 1;
  for (const kind of acceptable)
    if ((small || kind !== 'json' || only) && fitsRepresentation(value, kind, isJson)) return kind;
  throw new Problem('not-acceptable', `the value matches no type in Accept; omit the header, or send */*`);
}

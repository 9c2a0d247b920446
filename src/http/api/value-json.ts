/**
 * Builds the JSON text of responses that contain values. A stored JSON value is embedded verbatim, because
 * parsing and serializing it again would round large numbers.
 */

import { encodeBase64Url } from '../../base/base64.ts';
import type { ByteString } from '../../base/bytes.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import { jsonTextOf } from '../../json/verbatim.ts';
import type { Version, Versions } from '../../node/api/api.ts';
import { keyJson } from './key.ts';
import type { Representation } from './media.ts';
import { Problem } from './problem.ts';

const dayMs = 86_400_000;
/** The day that was formatted last. `toISOString` takes several times as long as the rest of `formatTime`. */
let lastDay = { number: Number.NaN, text: '' };
const twoDigits = Array.from({ length: 100 }, (_, number) => String(number).padStart(2, '0'));

/** Formats a Unix time in milliseconds as ISO 8601. */
export function formatTime(time: number): string {
  const number = Math.floor(time / dayMs);
  if (number !== lastDay.number)
    lastDay = { number, text: new Date(time).toISOString().slice(0, -'00:00:00.000Z'.length) };
  const ms = Math.floor(time - number * dayMs);
  const digits = (unitMs: number, count: number): string => twoDigits[Math.floor(ms / unitMs) % count]!;
  return `${lastDay.text}${digits(3_600_000, 24)}:${digits(60_000, 60)}:${digits(1000, 60)}.${digits(10, 100)}${ms % 10}Z`;
}

// A field is the text of an object's member: `"name":value`.

/** Returns the field for a key, or for another name that is arbitrary bytes. */
export function keyField(key: ByteString, name = 'key'): string {
  const { key: text, keyBase64 } = keyJson(key);
  return text === undefined ? `"${name}Base64":"${keyBase64}"` : `"${name}":${JSON.stringify(text)}`;
}

/**
 * Returns the fields for a value and its write and expiry times.
 * @param as the requested representation; by default JSON if the value is valid JSON, otherwise base64
 * @throws Problem `not-acceptable`
 */
export function valueFields({ value, time, expireAt }: Version, as: Representation | undefined): string {
  const fields = `${valueField(value, as)},"writtenAt":"${formatTime(time)}"`;
  return expireAt === 0 ? fields : `${fields},"expiresAt":"${formatTime(expireAt)}"`;
}

/** Returns the `value`, `text` or `base64` field for a value. @throws Problem `not-acceptable` */
export function valueField(value: Uint8Array, as: Representation | undefined): string {
  if (as === 'text') {
    const text = strictUtf8Text(value);
    if (text === undefined) throw new Problem('not-acceptable', 'the value is not text in UTF-8');
    return `"text":${JSON.stringify(text)}`;
  }
  const json = as === 'bytes' ? undefined : jsonTextOf(value);
  if (json !== undefined) return `"value":${json}`;
  if (as === 'json') throw new Problem('not-acceptable', 'the value is not JSON');
  return `"base64":"${value.toBase64()}"`;
}

/** Formats a value in the requested representation or, if it does not fit that, in the default one. */
export function orDefault(as: Representation | undefined, format: (as?: Representation) => string): string {
  try {
    return format(as);
  } catch (error) {
    if (error instanceof Problem) return format();
    throw error;
  }
}

/**
 * Serializes all siblings as an array. A sibling that does not fit the requested representation uses the
 * default one, so that none is omitted.
 */
export function siblingsText(versions: readonly Version[], as: Representation | undefined): string {
  const texts = versions.map((version) => `{${orDefault(as, (kind) => valueFields(version, kind))}}`);
  return `[${texts.join(',')}]`;
}

/** Returns the body of a 300 response. */
export function siblingsBody(
  key: ByteString,
  { versions, context }: Versions,
  as: Representation | undefined,
): string {
  return `{${keyField(key)},"context":"${encodeBase64Url(context)}","siblings":${siblingsText(versions, as)}}`;
}

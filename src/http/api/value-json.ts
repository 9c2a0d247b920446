/**
 * Builds the JSON text of responses that contain values. A stored JSON value is embedded verbatim, because
 * parsing and serializing it again would round large numbers.
 */

import type { ByteString } from '../../base/bytes.ts';
import { jsonTextOf, strictUtf8Text } from '../../base/json.ts';
import type { Version, Versions } from '../../node/api/api.ts';
import { contextText } from './etag.ts';
import { base64Of, keyJson } from './key.ts';
import type { Representation } from './media.ts';
import { Problem } from './problem.ts';

/** The members of a JSON object, as names and serialized values. */
export type Fields = readonly (readonly [name: string, json: string])[];

export function objectText(fields: Fields): string {
  return `{${fields.map(([name, json]) => `${JSON.stringify(name)}:${json}`).join(',')}}`;
}

/** Formats a Unix time in milliseconds as ISO 8601. */
export function formatTime(ms: number): string {
  return new Date(ms).toISOString();
}

export function keyFields(key: ByteString): Fields {
  return Object.entries(keyJson(key)).map(([name, value]) => [name, JSON.stringify(value)]);
}

/**
 * Returns the JSON fields for a value and its write and expiry times.
 * @param as the requested representation; by default JSON if the value is valid JSON, otherwise base64
 * @throws Problem `not-acceptable`
 */
export function valueFields({ value, time, expireAt }: Version, as: Representation | undefined): Fields {
  return [
    valueField(value, as),
    ['writtenAt', JSON.stringify(formatTime(time))],
    ...(expireAt === 0 ? [] : [['expiresAt', JSON.stringify(formatTime(expireAt))] as const]),
  ];
}

/** Returns the `value`, `text` or `base64` field for a value. @throws Problem `not-acceptable` */
export function valueField(value: Uint8Array, as: Representation | undefined): readonly [string, string] {
  if (as === 'text') {
    const text = strictUtf8Text(value);
    if (text === undefined) throw new Problem('not-acceptable', 'the value is not text in UTF-8');
    return ['text', JSON.stringify(text)];
  }
  const json = as === 'bytes' ? undefined : jsonTextOf(value);
  if (json !== undefined) return ['value', json];
  if (as === 'json') throw new Problem('not-acceptable', 'the value is not JSON');
  return ['base64', JSON.stringify(base64Of(value))];
}

/**
 * Serializes all siblings as an array. A sibling that does not fit the requested representation uses the
 * default one, so that none is omitted.
 */
export function siblingsText(versions: readonly Version[], as: Representation | undefined): string {
  const texts = versions.map((version) => {
    try {
      return objectText(valueFields(version, as));
    } catch (error) {
      if (error instanceof Problem) return objectText(valueFields(version, undefined));
      throw error;
    }
  });
  return `[${texts.join(',')}]`;
}

/** Returns the body of a 300 response. */
export function siblingsBody(
  key: ByteString,
  { versions, context }: Versions,
  as: Representation | undefined,
): string {
  return objectText([
    ...keyFields(key),
    ['context', JSON.stringify(contextText(context))],
    ['siblings', siblingsText(versions, as)],
  ]);
}

/** Codecs convert between application values and the opaque bytes that Dure stores. */

import { utf8Bytes, utf8Text } from '../src/base/bytes.ts';
import { DureError } from './errors.ts';

/**
 * Converts values to bytes and back. Both functions must be pure, because the bytes of a put may be sent more
 * than once.
 */
export interface Codec<T> {
  encode(value: T): Uint8Array;
  /**
   * Decodes a stored value.
   * @param bytes owned by the client and valid only during this call; copy anything you keep
   */
  decode(bytes: Uint8Array): T;
}

/**
 * Returns the default codec: JSON in UTF-8. It rejects `undefined`, functions and symbols, which JSON cannot
 * represent, and writes `NaN` and infinities as `null`.
 *
 * Decoding and encoding a value changes no integer. One that a `number` would write back with other digits, which is
 * possible only beyond 2^53, is decoded as a `bigint`. A `bigint` is encoded as a JSON number.
 */
export function jsonCodec<T = unknown>(): Codec<T> {
  return json as Codec<T>;
}

/** TypeScript does not declare the access to the source text yet. */
const { rawJSON } = JSON as JSON & { rawJSON(text: string): unknown };

function isBeyondSafe(value: unknown): boolean {
  return typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER;
}

/** Searches a result of `JSON.parse`. It does not recurse, because the parser accepts any depth. */
function hasNumberBeyondSafe(parsed: unknown): boolean {
  if (typeof parsed !== 'object') return isBeyondSafe(parsed);
  const pending: (object | null)[] = [];
  for (let next: object | null | undefined = parsed; next !== undefined; next = pending.pop()) {
    if (Array.isArray(next)) {
      for (let at = 0; at < next.length; at++) {
        const element: unknown = next[at];
        if (typeof element === 'object') pending.push(element);
        else if (isBeyondSafe(element)) return true;
      }
    } else {
      for (const name in next) {
        const member = (next as Record<string, unknown>)[name];
        if (typeof member === 'object') pending.push(member);
        else if (isBeyondSafe(member)) return true;
      }
    }
  }
  return false;
}

function reviveBigint(_name: string, value: unknown, context?: { readonly source?: string }): unknown {
  if (!isBeyondSafe(value)) return value;
  const source = context!.source!;
  return source !== String(value) && isIntegerText(source) ? BigInt(source) : value;
}

export function isIntegerText(text: string): boolean {
  return /^-?\d+$/.test(text);
}

function replaceBigint(_name: string, value: unknown): unknown {
  return typeof value === 'bigint' ? rawJSON(String(value)) : value;
}

function jsonBytes(text: string | undefined): Uint8Array {
  if (text === undefined) throw new TypeError('the value cannot be written as JSON');
  return utf8Bytes(text);
}

/** A replacer or a reviver is several times slower, so only values that need one get it. */
const json: Codec<unknown> = {
  encode(value) {
    let text: string | undefined;
    try {
      text = JSON.stringify(value);
    } catch {
      // If a `bigint` was not the cause, this throws again.
      text = JSON.stringify(value, replaceBigint);
    }
    return jsonBytes(text);
  },
  decode(bytes) {
    const text = utf8Text(bytes);
    const value: unknown = JSON.parse(text);
    return hasNumberBeyondSafe(value) ? JSON.parse(text, reviveBigint) : value;
  },
};

function replaceFinite(name: string, value: unknown): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`JSON has no ${value}`);
  return replaceBigint(name, value);
}

/** Like the default codec, but rejects `NaN` and infinities, because `null` in a merge patch removes a member. */
export const patchCodec: Codec<unknown> = {
  encode: (value) => jsonBytes(JSON.stringify(value, replaceFinite)),
  decode: json.decode,
};

/** Stores raw bytes. `get` returns a copy that the caller owns. */
export const bytesCodec: Codec<Uint8Array> = {
  encode: (value) => value,
  decode: (bytes) => new Uint8Array(bytes),
};

/** Stores strings as UTF-8. */
export const textCodec: Codec<string> = { encode: utf8Bytes, decode: utf8Text };

/** Stores integers of any size as decimal digits. Unlike JSON, it always decodes a `bigint`. */
export const bigintCodec: Codec<bigint> = {
  encode: (value) => utf8Bytes(value.toString()),
  decode: (bytes) => BigInt(utf8Text(bytes)),
};

/** @throws DureError `codec` */
export function encodeWith<T>(codec: Codec<T>, value: T, what = 'the value'): Uint8Array {
  try {
    return codec.encode(value);
  } catch (error) {
    throw new DureError('codec', 'fail', false, `${what} cannot be encoded: ${error}`, error);
  }
}

/** @throws DureError `codec` */
export function decodeWith<T>(codec: Codec<T>, bytes: Uint8Array, what = 'the value'): T {
  try {
    return codec.decode(bytes);
  } catch (error) {
    throw new DureError('codec', 'none', false, `${what} cannot be decoded: ${error}`, error);
  }
}

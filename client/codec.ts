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
 * represent.
 */
export function jsonCodec<T = unknown>(): Codec<T> {
  return json as Codec<T>;
}

function jsonBytes(text: string | undefined): Uint8Array {
  if (text === undefined) throw new TypeError('the value cannot be written as JSON');
  return utf8Bytes(text);
}

const json: Codec<unknown> = {
  encode: (value) => jsonBytes(JSON.stringify(value)),
  decode: (bytes) => JSON.parse(utf8Text(bytes)) as unknown,
};

/**
 * Returns a JSON codec that rounds no integer: one beyond 2^53 is decoded as a `bigint`, and a `bigint` is encoded as a number.
 * It rejects `NaN` and infinities, which `jsonCodec` turns into `null`. It is slower than `jsonCodec`.
 */
export function exactJsonCodec<T = unknown>(): Codec<T> {
  return exactJson as Codec<T>;
}

/** TypeScript does not declare the access to the source text yet. */
const { rawJSON } = JSON as JSON & { rawJSON(text: string): unknown };

function withExactNumber(_name: string, value: unknown): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`JSON has no ${value}`);
  return typeof value === 'bigint' ? rawJSON(String(value)) : value;
}

function withBigint(_name: string, value: unknown, context?: { readonly source?: string }): unknown {
  const isUnsafe = typeof value === 'number' && !Number.isSafeInteger(value);
  return isUnsafe && /^-?\d+$/.test(context!.source!) ? BigInt(context!.source!) : value;
}

const exactJson: Codec<unknown> = {
  encode: (value) => jsonBytes(JSON.stringify(value, withExactNumber)),
  decode: (bytes) => JSON.parse(utf8Text(bytes), withBigint) as unknown,
};

/** Stores raw bytes. `get` returns a copy that the caller owns. */
export const bytesCodec: Codec<Uint8Array> = {
  encode: (value) => value,
  decode: (bytes) => new Uint8Array(bytes),
};

/** Stores strings as UTF-8. */
export const textCodec: Codec<string> = { encode: utf8Bytes, decode: utf8Text };

/** Stores integers of any size as decimal digits. Unlike JSON, it is exact beyond 2^53. */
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

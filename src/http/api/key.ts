/**
 * Encoding of keys in URLs and JSON. A key is arbitrary bytes. It is percent-encoded in a URL; in JSON it is
 * text, or base64 if it is not valid UTF-8.
 *
 * The router never sees a key, because it would decode it as UTF-8, apply its own length limit, and treat
 * `%2F` as a path separator. `rewriteKeyUrl` replaces the key with a placeholder, and `keyOfUrl` parses the
 * original URL.
 */

import { type ByteString, byteString, bytesOf, utf8Bytes } from '../../base/bytes.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import { databaseOf, databasePrefix, keyInDatabase } from '../../ring/databases.ts';
import { isInternalKey } from '../../ring/internal-keys.ts';
import { notDone, Problem } from './problem.ts';

const keysPath = '/v1/keys/';
export const POLICIES_PATH = '/v1/policies/';

/** The rewritten route, under `/v1`, of requests for a single key. */
export const KEY_ROUTE = '/keys/-';
/** The same for the policy of a prefix, which is also arbitrary bytes. */
export const POLICY_ROUTE = '/policies/-';

function pathEnd(url: string): number {
  const end = url.indexOf('?');
  return end < 0 ? url.length : end;
}

/**
 * Splits an absolute-form URL (`http://host/path`, as sent to proxies) into host and path. Other URLs have no
 * host.
 */
export function splitUrl(url: string): { readonly path: string; readonly host: string | undefined } {
  const host = url.startsWith('/') ? null : /^https?:\/\/([^/?#]*)/i.exec(url);
  if (host === null) return { path: url, host: undefined };
  const path = url.slice(host[0].length);
  return { path: path.startsWith('/') ? path : `/${path}`, host: host[1]! };
}

/** Returns the URL for the router, with a placeholder for the key or prefix. */
export function rewriteKeyUrl(url: string): string {
  const { path } = splitUrl(url);
  if (path.startsWith(POLICIES_PATH)) return `/v1${POLICY_ROUTE}${path.slice(pathEnd(path))}`;
  return path.startsWith(keysPath) ? `/v1${KEY_ROUTE}${path.slice(pathEnd(path))}` : path;
}

/**
 * Returns the key in the original URL: everything after `/v1/keys/`, percent-decoded.
 * @throws Problem `invalid` if the key is empty or its percent-encoding is malformed; `no-such-page` for a
 *   path such as `/%761/keys/-`, which matches the route only after decoding
 */
export function keyOfUrl(url: string): ByteString {
  const key = bytesAfter(keysPath, url, 'key');
  if (key !== '') return key;
  throw new Problem('invalid', 'there is no key in the URL; the empty key can only be accessed in a batch');
}

/**
 * Returns the rest of a URL's path after `base`, percent-decoded.
 * @throws Problem `no-such-page` if the path has another beginning; `invalid` for a percent sign without two hex digits
 */
export function bytesAfter(base: string, url: string, noun: 'key' | 'policy'): ByteString {
  const { path } = splitUrl(url);
  if (!path.startsWith(base)) {
    throw notDone('no-such-page', `the path of a ${noun} must start with exactly ${base}`);
  }
  const text = path.slice(base.length, pathEnd(path));
  if (!text.includes('%')) return text;
  if (/%(?![0-9a-f]{2})/i.test(text))
    throw new Problem('invalid', 'a percent sign in the URL is not followed by two hex digits');
  return text.replace(/%../g, (triple) => String.fromCharCode(Number.parseInt(triple.slice(1), 16)));
}

/** Decodes canonical base64, or returns undefined. Node.js alone would skip invalid characters. */
export function bytesOfBase64(text: string): Uint8Array | undefined {
  const bytes = Buffer.from(text, 'base64');
  return bytes.toString('base64') === text ? bytes : undefined;
}

/**
 * Encodes a JSON string as UTF-8.
 * @param name the field's name, for the error message
 * @throws Problem `invalid` for a lone surrogate, because all of them would encode to the same replacement
 *   character
 */
export function bytesOfText(text: string, name: string): Uint8Array {
  if (text.isWellFormed()) return utf8Bytes(text);
  throw new Problem('invalid', `${name} holds half of a surrogate pair, which has no UTF-8`, 'fail');
}

/** The JSON representation of a key. */
export interface KeyJson {
  readonly key?: string | undefined;
  readonly keyBase64?: string | undefined;
}

/**
 * Returns the stored form of a key, with its database prefix.
 * @param db the request's database
 * @throws Problem `invalid` if the key starts with a reserved prefix
 */
export function storedKey(key: ByteString, db = 0): ByteString {
  if (databaseOf(key) !== 0) {
    throw new Problem('invalid', 'this key prefix is reserved; use ?db= for the keys of other databases');
  }
  if (isInternalKey(key)) throw new Problem('invalid', 'this key prefix is reserved');
  return databasePrefix(db) + key;
}

/** ASCII text is its own byte string. */
function isAscii(text: string): boolean {
  return !/[\u0080-\uffff]/.test(text);
}

/** @param key in stored form */
export function keyJson(key: ByteString): KeyJson {
  const own = keyInDatabase(key);
  if (isAscii(own)) return { key: own };
  const bytes = bytesOf(own);
  const text = strictUtf8Text(bytes);
  return text === undefined ? { keyBase64: bytes.toBase64() } : { key: text };
}

/** @throws Problem `invalid` unless exactly one of the two fields is set and is well formed */
export function keyOfJson({ key, keyBase64 }: KeyJson): ByteString {
  if ((key === undefined) === (keyBase64 === undefined)) {
    throw new Problem('invalid', 'expected either key (text) or keyBase64');
  }
  if (key !== undefined) return isAscii(key) ? key : byteString(bytesOfText(key, 'key'));
  const bytes = bytesOfBase64(keyBase64!);
  if (bytes === undefined) throw new Problem('invalid', 'keyBase64 is not base64');
  return byteString(bytes);
}

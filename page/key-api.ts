/**
 * Reads and writes keys through the public HTTP API (docs/reference/http.md). The page has no special
 * privileges.
 */

import { fetchFromNode } from './polling.ts';
import { checkResponse } from './problems.ts';

/** A key name. `path` is percent-encoded for URLs, because a key may contain any bytes. */
export interface KeyName {
  readonly path: string;
  /** The display form. A key that is not valid UTF-8 is shown as base64. */
  readonly text: string;
}

export function nameOfText(text: string): KeyName {
  return { path: encodeURIComponent(text), text };
}

function nameOfJson({ key, keyBase64 }: { readonly key?: string; readonly keyBase64?: string }): KeyName {
  if (key !== undefined) return nameOfText(key);
  const bytes = [...atob(keyBase64!)].map((byte) => byte.charCodeAt(0).toString(16).padStart(2, '0'));
  return { path: bytes.map((byte) => `%${byte}`).join(''), text: `base64:${keyBase64}` };
}

/** One value of a key. */
export interface KeyValue {
  /** Undefined if the value is not valid UTF-8. */
  readonly text: string | undefined;
  readonly base64: string;
  readonly writtenAt: number;
  /** Unix time in milliseconds; undefined if the value does not expire. */
  readonly expiresAt: number | undefined;
}

export interface KeyState {
  /** string, list, hash, set, zset, stream or ReJSON-RL; undefined if the key does not exist. */
  readonly type: string | undefined;
  /** The ETag to send in a write that is conditional on this state. */
  readonly etag: string;
  /** Newest first. There are several if the key has siblings. */
  readonly values: readonly KeyValue[];
}

const parseTime = (text: string | null | undefined): number | undefined =>
  text ? Date.parse(text) : undefined;

function keyUrl({ path }: KeyName, db: number): string {
  return `v1/keys/${path}?db=${db}`;
}

export async function readKey(key: KeyName, db: number): Promise<KeyState> {
  const response = await fetchFromNode(`${keyUrl(key, db)}&as=bytes`, { cache: 'no-store' });
  const { headers } = response;
  if (response.status === 404) return { type: undefined, etag: '', values: [] };
  await checkResponse(response);
  const type = headers.get('dure-type') ?? 'string';
  const etag = headers.get('etag') ?? '';
  if (response.status === 300)
    return { type, etag, values: siblingsOf((await response.json()) as SiblingsJson) };
  const bytes = new Uint8Array(await response.arrayBuffer());
  const writtenAt = parseTime(headers.get('dure-written-at')) ?? 0;
  const value = { ...decodeValue(bytes), writtenAt, expiresAt: parseTime(headers.get('dure-expires-at')) };
  return { type, etag, values: [value] };
}

function decodeValue(bytes: Uint8Array): Pick<KeyValue, 'text' | 'base64'> {
  let binary = '';
  for (const byte of bytes) binary += String.fromCharCode(byte);
  const base64 = btoa(binary);
  try {
    return { text: new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes), base64 };
  } catch {
    return { text: undefined, base64 };
  }
}

interface SiblingsJson {
  readonly siblings: readonly {
    readonly base64: string;
    readonly writtenAt: string;
    readonly expiresAt?: string;
  }[];
}

function siblingsOf({ siblings }: SiblingsJson): readonly KeyValue[] {
  return siblings.map(({ base64, writtenAt, expiresAt }) => ({
    ...decodeValue(Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0))),
    writtenAt: Date.parse(writtenAt),
    expiresAt: parseTime(expiresAt),
  }));
}

/** The precondition of a write: an ETag matches, the key does not exist, or none. */
export type Precondition = { readonly etag: string } | 'absent' | 'anything';

function preconditionHeaders(expected: Precondition): Readonly<Record<string, string>> {
  if (expected === 'anything') return {};
  return expected === 'absent' ? { 'if-none-match': '*' } : { 'if-match': expected.etag };
}

/**
 * @param ttl such as `30s`, or `keep`; if empty, the policy's default applies
 * @throws ApiError
 */
export async function writeKey(
  key: KeyName,
  db: number,
  text: string,
  ttl: string,
  expected: Precondition,
): Promise<void> {
  const ttlParameter = ttl === '' ? '' : `&ttl=${encodeURIComponent(ttl)}`;
  const headers = { 'content-type': 'text/plain; charset=utf-8', ...preconditionHeaders(expected) };
  await checkResponse(
    await fetchFromNode(keyUrl(key, db) + ttlParameter, { method: 'PUT', headers, body: text }),
  );
}

/** @throws ApiError */
export async function deleteKey(key: KeyName, db: number, expected: Precondition): Promise<void> {
  await checkResponse(
    await fetchFromNode(keyUrl(key, db), { method: 'DELETE', headers: preconditionHeaders(expected) }),
  );
}

export interface KeysPage {
  readonly keys: readonly KeyName[];
  /** Cursor of the next page; null after the last. */
  readonly cursor: string | null;
}

/** @throws ApiError */
export async function listKeys(prefix: string, db: number, cursor: string | null): Promise<KeysPage> {
  const query = new URLSearchParams({ prefix, db: String(db), limit: '100', ...(cursor ? { cursor } : {}) });
  const response = await checkResponse(await fetchFromNode(`v1/keys?${query}`));
  const page = (await response.json()) as { keys: readonly { key?: string }[]; cursor: string | null };
  return { keys: page.keys.map(nameOfJson), cursor: page.cursor };
}

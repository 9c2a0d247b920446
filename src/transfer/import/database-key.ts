/** A key with its database, and the string that identifies the two in a map. */

import type { ByteString } from '../../base/bytes.ts';

export interface DatabaseKey {
  readonly database: number;
  readonly key: ByteString;
}

export function idOf({ database, key }: DatabaseKey): string {
  return `${database}:${key}`;
}

export function keyOfId(id: string): DatabaseKey {
  const colon = id.indexOf(':');
  return { database: Number(id.slice(0, colon)), key: id.slice(colon + 1) };
}

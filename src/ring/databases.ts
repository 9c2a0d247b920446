/**
 * Redis's numbered databases, chosen with SELECT.
 *
 * Database 0 is spread over all slots. Each other database lives in a single slot, so that applications that
 * use no hash tags can change its keys atomically. Internally that is a hash tag: a key of database 3 is
 * stored, sent and placed with the prefix `\xff{db03}`. The byte 0xff never occurs in UTF-8, and client keys
 * with such a prefix are rejected.
 */

import type { ByteString } from '../base/bytes.ts';
import { SLOT_COUNT, slotOf } from './slots.ts';

export const DATABASE_COUNT = 16;
export const ALL_DATABASES: readonly number[] = Array.from({ length: DATABASE_COUNT }, (_, at) => at);
export const NO_DATABASES: ReadonlySet<number> = new Set();

const first = 0xff;
const zero = 0x30;

const prefixes: readonly ByteString[] = Array.from({ length: DATABASE_COUNT }, (_, database) =>
  database === 0 ? '' : `\xff{db${String(database).padStart(2, '0')}}`,
);

/** Length of the key prefix of databases other than 0. */
export const DATABASE_PREFIX_BYTES: number = prefixes[1]!.length;

/** Returns the prefix of a database's stored keys; empty for database 0. */
export function databasePrefix(database: number): ByteString {
  return prefixes[database]!;
}

/** Returns the database of a stored key that starts at offset `at`. */
export function databaseOf(key: ByteString, at = 0): number {
  if (key.charCodeAt(at) !== first || !key.startsWith('{db', at + 1)) return 0;
  const database = (key.charCodeAt(at + 4) - zero) * 10 + key.charCodeAt(at + 5) - zero;
  return database > 0 && database < DATABASE_COUNT && key.startsWith(prefixes[database]!, at) ? database : 0;
}

/** Returns the key without its database prefix. */
export function keyInDatabase(key: ByteString): ByteString {
  return databaseOf(key) === 0 ? key : key.slice(DATABASE_PREFIX_BYTES);
}

/**
 * Returns the slot for a position in a count request's ranges. Positions below `SLOT_COUNT` are slots, and
 * `SLOT_COUNT + n` stands for database n.
 */
export function slotOfCountPosition(position: number): number {
  return position < SLOT_COUNT ? position : databaseSlot(position - SLOT_COUNT);
}

/** Returns the slot that holds a database other than 0. */
export function databaseSlot(database: number): number {
  return slotOf(databasePrefix(database));
}

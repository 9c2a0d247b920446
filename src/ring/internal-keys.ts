/**
 * The keys that the cluster stores for itself. They belong to ordinary rows, which are replicated, repaired and rebalanced like
 * any other. Client keys that begin with their marker are rejected, and scans, counts, snapshots and notifications skip them.
 *
 * - An idempotency record holds the reply to a request that carries an id (`src/commands/once/idempotency-records.ts`). Its key is
 *   `database prefix | marker | hash tag | name`, so it is flushed with the keys of its request.
 * - A row of the change feed (`src/rows/feed-rows.ts`) has the key `marker | "feed" | hash tag | position`.
 */

import type { ByteString } from '../base/bytes.ts';
import { crc16Step } from '../base/crc16.ts';
import { DATABASE_PREFIX_BYTES, databaseOf, databasePrefix } from './databases.ts';
import { SLOT_COUNT, slotOf } from './slots.ts';

/** Part of the stored keys, so it cannot change. */
const marker = '\xff\xfereceipt';
export const FEED_KEY_PREFIX: ByteString = `${marker}feed`;
const closeBrace = 0x7d;

/** Returns true if the stored key that starts at offset `at` is an internal one. */
export function isInternalKey(key: ByteString, at = 0): boolean {
  if (key.charCodeAt(at) !== 0xff) return false;
  return key.startsWith(marker, databaseOf(key, at) === 0 ? at : at + DATABASE_PREFIX_BYTES);
}

/** Returns the key of an idempotency record in the database and slot of the stored key `beside`. */
export function idempotencyRecordKeyOf(beside: ByteString, name: ByteString): ByteString {
  return `${databasePrefix(databaseOf(beside))}${marker}${hashTagOf(slotOf(beside))}${name}`;
}

/** Returns the index at which the name begins in the key of an idempotency record. */
export function recordNameIndexOf(key: ByteString): number {
  return key.indexOf(marker) + marker.length + '{..}'.length;
}

/** Returns a hash tag of the slot, with its braces. */
export function hashTagOf(slot: number): ByteString {
  tags ??= findTags();
  const tag = tags[slot]!;
  return `{${String.fromCharCode(tag >> 8, tag & 0xff)}}`;
}

/** A two-byte hash tag for each slot. */
let tags: Uint16Array | undefined;

/** CRC-16 is a bijection on two bytes, so each slot has four candidates. */
function findTags(): Uint16Array {
  const found = new Uint16Array(SLOT_COUNT);
  for (let tag = 0; tag <= 0xffff; tag++) {
    const high = tag >> 8;
    const low = tag & 0xff;
    if (high === closeBrace || low === closeBrace) continue;
    found[crc16Step(crc16Step(0, high), low) & (SLOT_COUNT - 1)] = tag;
  }
  return found;
}

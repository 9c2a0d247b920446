/**
 * The keys of idempotency records, which hold the replies to requests that carry an id
 * (`src/commands/once/idempotency-records.ts`).
 *
 * A record is an ordinary row, so it is replicated, repaired, rebalanced and flushed with the keys of its
 * request. Its key is `database prefix | marker | hash tag | name`. Client keys that begin with the marker are
 * rejected, and scans, counts, snapshots and notifications skip them.
 */

import type { ByteString } from '../base/bytes.ts';
import { crc16Step } from '../base/crc16.ts';
import { DATABASE_PREFIX_BYTES, databaseOf, databasePrefix } from './databases.ts';
import { SLOT_COUNT, slotOf } from './slots.ts';

/** Part of the stored keys, so it cannot change. */
const marker = '\xff\xfereceipt';
const closeBrace = 0x7d;

/** Returns true if the stored key that starts at offset `at` belongs to an idempotency record. */
export function isIdempotencyRecordKey(key: ByteString, at = 0): boolean {
  if (key.charCodeAt(at) !== 0xff) return false;
  return key.startsWith(marker, databaseOf(key, at) === 0 ? at : at + DATABASE_PREFIX_BYTES);
}

/** Returns the key of an idempotency record in the database and slot of the stored key `beside`. */
export function idempotencyRecordKeyOf(beside: ByteString, name: ByteString): ByteString {
  return `${databasePrefix(databaseOf(beside))}${marker}${hashTagOf(slotOf(beside))}${name}`;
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

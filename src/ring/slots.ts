/**
 * Hash slots. Every key belongs to one of 16,384, as in Redis Cluster, so cluster-aware clients compute the
 * same slot and go directly to a replica.
 *
 * If a key has a non-empty hash tag between its first `{` and the next `}`, as in `{user7}:cart`, only the
 * tag is hashed. Keys with the same tag share a slot.
 */

import type { ByteString } from '../base/bytes.ts';
import { crc16 } from '../base/crc16.ts';

export const SLOT_COUNT = 16384;

/** A scan position is a slot times this, plus a 32-bit hash of the key. */
export const POSITIONS_PER_SLOT: number = 2 ** 32;

/** The slot whose group also runs the transactions over several groups. See docs/internals/wide-requests.md. */
export const WIDE_SLOT = 0;
/** A key of `WIDE_SLOT`, by which requests without keys are routed there. */
export const WIDE_KEY: ByteString = '';

/** The slot of a key: CRC16(hash tag or key) mod 16384. */
export function slotOf(key: ByteString): number {
  const open = key.indexOf('{');
  if (open >= 0) {
    const close = key.indexOf('}', open + 1);
    if (close > open + 1) return crc16(key, open + 1, close) & (SLOT_COUNT - 1);
  }
  return crc16(key) & (SLOT_COUNT - 1);
}

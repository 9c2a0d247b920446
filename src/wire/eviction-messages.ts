/**
 * Messages about the size limit and eviction (`src/node/services/eviction/`).
 *
 *   EVICT         text row key, the 20-byte timestamp of the evicted string; no reply
 *   FULL          u8 reason, an index into `FULL_REASONS`, or 0 if the sender has room again; then
 *                 the u48 bytes by which its data exceeds the limit; no reply
 *   ACCESSES      u16 count, then each: u32 hash of the row key, u8 frequency; no reply
 *   ACCESS_QUERY  text row key; answered by ACCESS_REPLY
 *   ACCESS_REPLY  u8 1, u48 idle milliseconds and u8 frequency; or u8 0 if the sender knows of no access
 */

import { FAMILY_EVICTION } from './messages.ts';

export const EVICT: number = FAMILY_EVICTION * 10;
export const FULL: number = FAMILY_EVICTION * 10 + 1;
export const ACCESSES: number = FAMILY_EVICTION * 10 + 2;
export const ACCESS_QUERY: number = FAMILY_EVICTION * 10 + 3;
export const ACCESS_REPLY: number = FAMILY_EVICTION * 10 + 4;

export const FULL_REASONS = [undefined, 'data', 'tombstones'] as const;

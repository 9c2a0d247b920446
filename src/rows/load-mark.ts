/**
 * The *load mark* of a collection that a restore, an import or RESTORE has not finished: an expiry time in the year
 * 10889 that encodes a 32-bit number. See `src/commands/load/transaction.ts`.
 */

import { EXPIRE_AT_MAX } from './row.ts';

export const LOAD_MARK_COUNT: number = 2 ** 32;
/** The marks end below the greatest expiry time, which clients get by asking for any later one. */
export const LOAD_MARK_FIRST: number = EXPIRE_AT_MAX - LOAD_MARK_COUNT;

/** @param expireAt the expiry of a collection */
export function isLoadMark(expireAt: number): boolean {
  return expireAt >= LOAD_MARK_FIRST && expireAt < LOAD_MARK_FIRST + LOAD_MARK_COUNT;
}

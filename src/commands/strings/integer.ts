/** The arithmetic of counters: strings that hold a signed 64-bit integer. */

import { fitsInteger64, parseInteger } from '../../resp/number.ts';
import type { ErrorReply } from '../../resp/value.ts';
import { ERROR_NOT_INTEGER, ERROR_OVERFLOW } from '../error-replies.ts';

/** Returns the sum, or the error of INCRBY. A missing value counts as 0. */
export function incremented(
  value: Uint8Array | undefined,
  delta: number | bigint,
): number | bigint | ErrorReply {
  const old = value === undefined ? 0 : parseInteger(value);
  if (old === undefined) return ERROR_NOT_INTEGER;
  if (typeof old === 'number' && typeof delta === 'number' && Number.isSafeInteger(old + delta))
    return old + delta;
  const sum = BigInt(old) + BigInt(delta);
  return fitsInteger64(sum) ? sum : ERROR_OVERFLOW;
}

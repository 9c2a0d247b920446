/** The stored value of a hint: a row or, for a reference hint, the time of the first missed write. */

import { readU48, writeU48 } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { ROW_HEADER_BYTES } from '../../../rows/row.ts';

export const REFERENCE_BYTES = 6;

/** Returns true if the hint holds a row. */
export function isFullHint(value: Uint8Array): boolean {
  return value.length >= ROW_HEADER_BYTES;
}

/** @param time the row's timestamp time, in milliseconds */
export function referenceOf(time: number): Uint8Array {
  const value = new Uint8Array(REFERENCE_BYTES);
  writeU48(value, 0, time);
  return value;
}

/** Returns a reference hint's time in milliseconds, or 0 if it is damaged. */
export function referenceTime(value: Uint8Array): number {
  return value.length >= REFERENCE_BYTES ? readU48(value, 0) : 0;
}

export function unreadableError(outcome: 'fail' | 'none'): CodedError {
  return new CodedError('corrupt', outcome, 'a hint fails its checksum on this node');
}

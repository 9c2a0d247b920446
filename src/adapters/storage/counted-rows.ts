/** Defines which stored rows count as keys. Shared by the main thread and the engine's worker thread. */

import type { ByteString } from '../../base/bytes.ts';
import { isInternalKey } from '../../ring/internal-keys.ts';
import { isHeadKey, isRowKey } from '../../rows/key.ts';
import { isTombstone, ROW_HEADER_BYTES } from '../../rows/row.ts';

/** Returns true for a user key's row, and false for metadata records, part rows, idempotency records and tombstones. */
export function isKey(key: ByteString, value: Uint8Array): boolean {
  if (isInternalKey(key, 2)) return false;
  return isHeadKey(key) && isRowKey(key) && value.length >= ROW_HEADER_BYTES && !isTombstone(value);
}

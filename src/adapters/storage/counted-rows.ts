/** Which rows of a node's storage count as keys. The main thread and the engine's worker thread must agree on it. */

import type { ByteString } from '../../base/bytes.ts';
import { isHeadKey, isRowKey } from '../../rows/key.ts';
import { isTombstone, ROW_HEADER_BYTES } from '../../rows/row.ts';

/** Keys are counted, not what a node keeps of itself, nor parts of collections, nor what is deleted. */
export function isKey(key: ByteString, value: Uint8Array): boolean {
  return isHeadKey(key) && isRowKey(key) && value.length >= ROW_HEADER_BYTES && !isTombstone(value);
}

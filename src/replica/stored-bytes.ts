/** Raw reads from storage, for callers that must inspect a row or metadata record that may be damaged. */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Storage } from '../ports/storage.ts';
import type { RowKey } from '../rows/key.ts';
import { isRowIntact } from '../rows/row.ts';

/** Returns the stored bytes unverified, or undefined if they are missing or unreadable. */
export function peekStored(storage: Storage, rowKey: RowKey): Uint8Array | undefined {
  try {
    return storage.get(rowKey);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}

/** Like `peekStored`, for `Storage.head`. Also returns undefined if the engine lacks that method. */
export function peekHeader(storage: Storage, rowKey: RowKey): Uint8Array | undefined {
  try {
    return storage.head?.(rowKey);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}

/** Returns the stored size of a row, or 0 if it is missing, unreadable or unknown to the engine. */
export function peekSize(storage: Storage, rowKey: RowKey): number {
  try {
    return storage.sizeOf?.(rowKey) ?? 0;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return 0;
  }
}

/** Returns the bytes of a damaged row (empty if unreadable), or undefined if the row is not damaged. */
export function damagedStored(storage: Storage, rowKey: RowKey): Uint8Array | undefined {
  try {
    const row = storage.get(rowKey);
    return row === undefined || isRowIntact(rowKey, row) ? undefined : row;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return error.code === 'corrupt' ? new Uint8Array(0) : undefined;
  }
}

/**
 * Reads a checksummed metadata record. If the engine reports corruption, returns an empty array, which fails
 * the caller's checksum like any other damage instead of preventing startup.
 */
export function readMetadata(storage: Pick<Storage, 'get'>, key: ByteString): Uint8Array | undefined {
  try {
    return storage.get(key);
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return new Uint8Array(0);
    throw error;
  }
}

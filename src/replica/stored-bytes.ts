/**
 * The bytes that storage holds under a key, as they are: for those who have to look at a row or a note that may be
 * damaged.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Storage } from '../ports/storage.ts';
import type { RowKey } from '../rows/key.ts';
import { isRowIntact } from '../rows/row.ts';

/** The bytes held, unchecked; undefined for none, and when storage gives none for now. */
export function peekStored(storage: Storage, rowKey: RowKey): Uint8Array | undefined {
  try {
    return storage.get(rowKey);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}

/** The same for `Storage.head`; undefined too where an engine has no such short cut. */
export function peekHead(storage: Storage, rowKey: RowKey): Uint8Array | undefined {
  try {
    return storage.head?.(rowKey);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}

/** The bytes of a row that is damaged, none if the engine gives none; undefined if it is not damaged. */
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
 * A sealed note; undefined for none. Of one that the engine finds damaged no bytes are left: so it is for whoever unseals
 * it what any damaged note is, and does not keep the node from starting.
 */
export function storedNote(storage: Storage, key: ByteString): Uint8Array | undefined {
  try {
    return storage.get(key);
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return new Uint8Array(0);
    throw error;
  }
}

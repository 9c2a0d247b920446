/** How the wide leader refuses a transaction that `PreparedTransaction.avoidsForeignCollections`. */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { quotedKey } from '../../base/quoted-key.ts';

function messageOf(key: ByteString): string {
  return `${quotedKey(key)} is a large collection of another group; nothing was written`;
}

export function foreignCollectionError(key: ByteString): CodedError {
  return new CodedError('invalid', 'fail', messageOf(key));
}

/** Returns true if an error is the refusal for this key, or for a long key that begins like it. */
export function isForeignCollectionError(error: CodedError, key: ByteString): boolean {
  return error.code === 'invalid' && error.message === messageOf(key);
}

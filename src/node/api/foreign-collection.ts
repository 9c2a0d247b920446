/** How the wide leader refuses a transaction that `PreparedTransaction.avoidsForeignCollections`. */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';

const keyBytesMax = 100;

/** Another node recognizes the refusal by this text, so it is part of the protocol, and does not follow `quotedKey`. */
function messageOf(key: ByteString): string {
  const escaped = key
    .slice(0, keyBytesMax)
    .replace(/["\\]/g, '\\$&')
    .replace(/[^ -~]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
  return `"${escaped}"${key.length > keyBytesMax ? '…' : ''} is a large collection of another group; nothing was written`;
}

export function foreignCollectionError(key: ByteString): CodedError {
  return new CodedError('invalid', 'fail', messageOf(key));
}

/** Returns true if an error is the refusal for this key, or for a long key that begins like it. */
export function isForeignCollectionError(error: CodedError, key: ByteString): boolean {
  return error.code === 'invalid' && error.message === messageOf(key);
}

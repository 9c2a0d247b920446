/** Shows a user's key in a message. */

import type { ByteString } from './bytes.ts';

const bytesMax = 100;

/** Quotes a key as redis-cli does, so that it can be pasted there. */
export function quotedKey(key: ByteString): string {
  const escaped = key
    .slice(0, bytesMax)
    .replace(/["\\]/g, '\\$&')
    .replace(/[^ -~]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
  return `"${escaped}"${key.length > bytesMax ? '…' : ''}`;
}

/**
 * Unpadded base64url (RFC 4648, section 5), which is safe in shells, URLs and clients that decode every reply
 * as UTF-8.
 */

import type { ByteString } from './bytes.ts';

/** Encodes bytes as base64url. */
export function encodeBase64Url(bytes: Uint8Array): string {
  return bytes.toBase64({ alphabet: 'base64url', omitPadding: true });
}

/** Decodes base64url. Returns undefined unless the text is a canonical encoding. */
export function decodeBase64Url(text: ByteString): Uint8Array | undefined {
  try {
    const bytes = Uint8Array.fromBase64(text, { alphabet: 'base64url' });
    // The decoder also accepts whitespace, padding and spare bits that are set.
    return encodeBase64Url(bytes) === text ? bytes : undefined;
  } catch {
    return undefined;
  }
}

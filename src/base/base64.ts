/**
 * Unpadded base64url (RFC 4648, section 5), which is safe in shells, URLs and clients that decode every reply
 * as UTF-8.
 */

import type { ByteString } from './bytes.ts';

const alphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';
const sixBits: ReadonlyMap<string, number> = new Map([...alphabet].map((letter, i) => [letter, i]));

/** Encodes bytes as base64url. */
export function encodeBase64Url(bytes: Uint8Array): string {
  return bytes.toBase64({ alphabet: 'base64url', omitPadding: true });
}

/** Decodes base64url. Returns undefined unless the text is a canonical encoding. */
export function decodeBase64Url(text: ByteString): Uint8Array | undefined {
  if (text.length % 4 === 1) return undefined;
  const bytes = new Uint8Array(Math.floor((text.length * 3) / 4));
  let bits = 0;
  let bitCount = 0;
  let end = 0;
  for (const letter of text) {
    const six = sixBits.get(letter);
    if (six === undefined) return undefined;
    bits = ((bits << 6) | six) & 0xfff;
    bitCount += 6;
    if (bitCount < 8) continue;
    bitCount -= 8;
    bytes[end++] = bits >> bitCount;
  }
  return (bits & ((1 << bitCount) - 1)) === 0 ? bytes : undefined;
}

/** Tells text from binary data. */

import { byteString } from './bytes.ts';

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const lenientUtf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/** Up to this size, copying ASCII is cheaper than a call of the decoder. */
const copiedBytesMax = 32;
/** Up to this size, decoding malformed bytes is cheaper than the exception of the strict decoder. */
const decodedLenientlyBytesMax = 1024;

function isAscii(bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length; at++) if (bytes[at]! >= 0x80) return false;
  return true;
}

/** A sample of this length nearly always reveals binary data. */
const sampledBytes = 16;

/** Returns true if one of the first bytes is a continuation byte where none may be, or is none where one must be. */
function startsMalformed(bytes: Uint8Array): boolean {
  const end = Math.min(bytes.length, sampledBytes);
  for (let at = 1; at < end; at++) {
    const previous = bytes[at - 1]!;
    if ((bytes[at]! & 0xc0) === 0x80 ? previous < 0x80 : previous >= 0xc0) return true;
  }
  return false;
}

/** Decodes strict UTF-8. Returns undefined if the bytes are malformed. */
export function strictUtf8Text(bytes: Uint8Array): string | undefined {
  if (bytes.length <= copiedBytesMax && isAscii(bytes)) return byteString(bytes);
  // Either decoder takes ten times as long for binary data as for text.
  if (startsMalformed(bytes)) return undefined;
  if (bytes.length <= decodedLenientlyBytesMax) {
    const text = lenientUtf8.decode(bytes);
    if (!text.includes('\ufffd')) return text;
    // The replacement character stands for malformed bytes, unless the input holds it.
    if (!bytes.some((byte, at) => byte === 0xef && bytes[at + 1] === 0xbf && bytes[at + 2] === 0xbd))
      return undefined;
  }
  try {
    return utf8.decode(bytes);
  } catch {
    return undefined;
  }
}

export function isUtf8(bytes: Uint8Array): boolean {
  return strictUtf8Text(bytes) !== undefined;
}

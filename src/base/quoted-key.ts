/** Shows a user's key in a message. */

import { type ByteString, bytesOf } from './bytes.ts';
import { strictUtf8Text } from './utf8.ts';

const bytesMax = 100;
/** What may be a character of several bytes in UTF-8, or else one byte that is not printable ASCII. */
const notAscii = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~]/g;
/** A letter, mark, digit, punctuation mark or symbol of any script that has a glyph. */
const visible = /^(?!\p{Default_Ignorable_Code_Point})[\p{L}\p{M}\p{N}\p{P}\p{S}]$/u;

/** Decodes the visible characters of UTF-8, and writes every other byte as `\xff`. */
export function readableText(bytes: ByteString): string {
  return bytes.replace(notAscii, (sequence) => {
    const character = strictUtf8Text(bytesOf(sequence));
    if (character !== undefined && visible.test(character)) return character;
    return Array.from(sequence, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`).join('');
  });
}

/** Returns at most `length` bytes, and no part of a UTF-8 character. */
export function leadingBytes(bytes: ByteString, length: number): ByteString {
  const leading = bytes.slice(0, length);
  const isInCharacter = /[\x80-\xbf]/.test(bytes.charAt(length));
  return isInCharacter ? leading.replace(/[\xc2-\xf4][\x80-\xbf]{0,2}$/, '') : leading;
}

/** Quotes a key so that it can be pasted into redis-cli. Text in any script stays readable. */
export function quotedKey(key: ByteString): string {
  const text = readableText(leadingBytes(key, bytesMax).replace(/["\\]/g, '\\$&'));
  return `"${text}"${key.length > bytesMax ? '…' : ''}`;
}

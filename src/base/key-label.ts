/** Shows a key from a JSON response in a terminal or on a page. */

import { type ByteString, utf8ByteString } from './bytes.ts';
import { quotedKey } from './quoted-key.ts';

/** Letters, digits, punctuation and symbols of any script. */
const visible = /^[\p{L}\p{N}\p{P}\p{S}]{1,100}$/u;
/** What quoting uses, what marks a prefix, and letters that have no glyph. */
const ambiguous = /["\\…*\p{Default_Ignorable_Code_Point}]/u;

function bytesOfJsonKey(text: string | undefined, base64: string | undefined): ByteString {
  return text === undefined ? atob(base64 ?? '') : utf8ByteString(text);
}

/** Returns readable text as it is, and quotes any other key. The result has no control or invisible character. */
export function keyLabel(text: string | undefined, base64?: string): string {
  const isPlain = text !== undefined && visible.test(text) && !ambiguous.test(text);
  return isPlain ? text : quotedKey(bytesOfJsonKey(text, base64));
}

/** Like `keyLabel`, for the keys that begin with a prefix. */
export function prefixLabel(text: string | undefined, base64?: string): string {
  return text === '' ? '*' : `${keyLabel(text, base64)}*`;
}

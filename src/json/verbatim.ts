/** JSON that is stored as a string. Its text is kept verbatim, because parsing and serializing it again would round large numbers. */

import { strictUtf8Text } from '../base/utf8.ts';
import { JsonScanner, locatedFault } from './scanner.ts';

/** Arrays and objects may be nested this deep, as in Go's `encoding/json`. */
export const JSON_DEPTH_MAX = 10_000;
export const TOO_DEEP: string = `it is nested more than ${JSON_DEPTH_MAX} levels deep`;

function scanned(bytes: Uint8Array): JsonScanner {
  const scanner = new JsonScanner(bytes);
  while (scanner.fault === undefined && scanner.next())
    if (scanner.depth > JSON_DEPTH_MAX) scanner.fault = TOO_DEEP;
  return scanner;
}

/** Does not check that strings are UTF-8. */
export function hasJsonSyntax(bytes: Uint8Array): boolean {
  return scanned(bytes).fault === undefined;
}

/** Returns the bytes as text if they are valid JSON, and undefined otherwise. */
export function jsonTextOf(bytes: Uint8Array): string | undefined {
  return hasJsonSyntax(bytes) ? strictUtf8Text(bytes) : undefined;
}

/** Returns the tokens without the whitespace between them, or else why the bytes are not JSON. */
export function withoutWhitespace(bytes: Uint8Array): Uint8Array | string {
  const { fault, end, hasWhitespace } = scanned(bytes);
  if (fault !== undefined) return locatedFault(bytes, end, fault);
  if (!hasWhitespace) return bytes;
  const compact = new Uint8Array(bytes.length);
  let length = 0;
  for (const scanner = new JsonScanner(bytes); scanner.next();)
    for (let at = scanner.start; at < scanner.end; at++) compact[length++] = bytes[at]!;
  return compact.subarray(0, length);
}

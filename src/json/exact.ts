/**
 * Prepares JSON that is stored as a string for reading and changing in place. Unlike a document, such a value keeps the text
 * of its numbers, so that a change of one field neither rounds a long decimal elsewhere nor turns `1.50` into `1.5`.
 */

import { ByteWriter, equalBytes } from '../base/bytes.ts';
import { canonicalJson, isDigit, JsonError } from './canonical.ts';
import { endOfString, type JsonText, QUOTE, type Span } from './spans.ts';

const numberBytes: ReadonlySet<number | undefined> = new Set(
  [...'0123456789+-.eE'].map((each) => each.charCodeAt(0)),
);

/** Returns the first string or number from `at` on. The text must be valid JSON. */
function nextToken(text: Uint8Array, at: number): Span | undefined {
  for (let start = at; start < text.length; start++) {
    const byte = text[start]!;
    if (byte === QUOTE) return { start, end: endOfString(text, start) };
    if (byte !== 0x2d && !isDigit(byte)) continue;
    let end = start + 1;
    while (numberBytes.has(text[end])) end++;
    return { start, end };
  }
  return undefined;
}

/**
 * Returns the canonical text with the numbers of the input. `typeAt` and `numberAt` do not apply to those.
 * @throws JsonError also if an object repeats a name, because a change would drop one of the values
 */
export function exactJson(input: Uint8Array): JsonText {
  const canonical = canonicalJson(input);
  if (equalBytes(canonical, input)) return input;
  const out = new ByteWriter(input.length);
  let [read, copied] = [0, 0];
  for (let own = nextToken(input, 0); own !== undefined; own = nextToken(input, own.end)) {
    const token = nextToken(canonical, read);
    // The canonical text has the same tokens, unless it has dropped a member.
    if (token === undefined) throw new JsonError('an object has two members with the same name');
    read = token.end;
    if (input[own.start] === QUOTE) continue;
    out.raw(canonical.subarray(copied, token.start));
    out.raw(input.subarray(own.start, own.end));
    copied = token.end;
  }
  out.raw(canonical.subarray(copied));
  return out.view();
}

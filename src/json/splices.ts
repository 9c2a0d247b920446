/** Changes a document by replacing spans of its text. All of a command's splices refer to the text before it, and are applied in one copy. */

import { assert } from '../base/assert.ts';
import { BYTES_EMPTY, ByteWriter } from '../base/bytes.ts';
import { DEPTH_MAX, JsonError } from './canonical.ts';
import { type Child, COLON, COMMA, depthOf, type JsonText, type Span } from './spans.ts';

export const DOCUMENT_BYTES_MAX: number = 8 * 1024 * 1024;

/** Replaces a span by the concatenation of some pieces. Several splices may share a piece, which is copied only if the result fits. */
export interface Splice extends Span {
  readonly pieces: readonly Uint8Array[];
  /** The span is a whole child, so one of the commas beside it goes too. */
  readonly isRemoval?: boolean;
}

const comma = Uint8Array.of(COMMA);
const colon = Uint8Array.of(COLON);

export function replacement({ start, end }: Span, value: JsonText): Splice {
  return { start, end, pieces: [value] };
}

export function removal({ nameStart, end }: Child): Splice {
  return { start: nameStart, end, pieces: [], isRemoval: true };
}

/**
 * Inserts elements into an array, which must keep its other elements.
 * @param before the element that follows them; without it, they are appended
 */
export function insertion(array: Span, values: readonly JsonText[], before?: Span): Splice {
  const pieces = values.flatMap((value) => [comma, value]);
  if (before !== undefined)
    return { start: before.start, end: before.start, pieces: [...pieces.slice(1), comma] };
  return appending(array, pieces);
}

/** Appends a member to an object, which must lack that name and keep its other members. @param name as a JSON string */
export function addition(object: Span, name: JsonText, value: JsonText): Splice {
  return appending(object, [comma, name, colon, value]);
}

function appending({ start, end }: Span, pieces: readonly Uint8Array[]): Splice {
  return { start: end - 1, end: end - 1, pieces: end - start === 2 ? pieces.slice(1) : pieces };
}

/** @param depth the number of arrays and objects around the place of the value @throws JsonError */
export function checkDepth(depth: number, value: JsonText): void {
  if (depth + depthOf(value, { start: 0, end: value.length }) > DEPTH_MAX)
    throw new JsonError(
      `the document would have more than ${DEPTH_MAX} levels of nesting; nothing was written`,
    );
}

/** @throws JsonError */
export function checkSize(bytes: number): void {
  if (bytes <= DOCUMENT_BYTES_MAX) return;
  throw new JsonError(
    `the document would have ${bytes} bytes, and the limit is ${DOCUMENT_BYTES_MAX}; nothing was written; spread it over several keys`,
  );
}

/**
 * Returns the changed text. A splice within a span that another one replaces has no effect, and neither has a second one of the same span.
 * @throws JsonError if the result would be too large
 */
export function spliced(text: JsonText, splices: readonly Splice[]): JsonText {
  const outermost: Splice[] = [];
  let bytes = text.length;
  // An insertion before an element precedes a change of that element.
  const order = (a: Splice, b: Splice): number =>
    a.start - b.start || Number(b.end === b.start) - Number(a.end === a.start) || b.end - a.end;
  for (const splice of splices.length > 1 ? splices.toSorted(order) : splices) {
    const last = outermost.at(-1);
    if (
      last !== undefined &&
      (splice.start < last.end || (splice.start === last.start && splice.end === last.end))
    ) {
      assert(splice.end <= last.end, 'the spans of two values are nested or apart');
      continue;
    }
    outermost.push(splice);
    bytes += splice.pieces.reduce((sum, { length }) => sum + length, splice.start - splice.end);
  }
  if (bytes > text.length) checkSize(bytes);
  const out = new ByteWriter(bytes);
  let at = 0;
  for (const { start, end, pieces, isRemoval } of outermost) {
    out.raw(start > at ? text.subarray(at, start) : BYTES_EMPTY);
    for (const piece of pieces) out.raw(piece);
    at = end;
    if (isRemoval !== true) continue;
    if (text[at] === COMMA) at++;
    else if (out.bytes[out.length - 1] === COMMA) out.length--;
  }
  out.raw(text.subarray(at));
  return out.view();
}

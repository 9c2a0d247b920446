/** Changes a document by replacing spans of its text. All of a command's splices refer to the text before it, and are applied in one copy. */

import { assert } from '../base/assert.ts';
import { BYTES_EMPTY, ByteWriter } from '../base/bytes.ts';
import { DEPTH_MAX } from './canonical.ts';
import { JsonError } from './error.ts';
import { type Child, COMMA, depthOf, type JsonText, type Span } from './spans.ts';

export const DOCUMENT_BYTES_MAX: number = 8 * 1024 * 1024;

export interface Splice extends Span {
  /** Undefined if the span is a whole child that is removed, together with one of the commas beside it. */
  readonly value: Uint8Array | undefined;
}

export function replacement({ start, end }: Span, value: Uint8Array): Splice {
  return { start, end, value };
}

export function removal({ nameStart, end }: Child): Splice {
  return { start: nameStart, end, value: undefined };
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

/** Returns the changed text. @param splices in order, and apart @throws JsonError if the result would be too large */
export function spliced(text: JsonText, splices: readonly Splice[]): JsonText {
  const bytes = splices.reduce(
    (sum, { start, end, value }) => sum + (value?.length ?? 0) - (end - start),
    text.length,
  );
  checkSize(bytes);
  const out = new ByteWriter(bytes);
  let at = 0;
  for (const { start, end, value } of splices) {
    assert(start >= at, 'splices are in order, and apart');
    out.raw(start > at ? text.subarray(at, start) : BYTES_EMPTY);
    at = end;
    if (value !== undefined) out.raw(value);
    else if (text[at] === COMMA) at++;
    else if (out.bytes[out.length - 1] === COMMA) out.length--;
  }
  out.raw(text.subarray(at));
  return out.view();
}

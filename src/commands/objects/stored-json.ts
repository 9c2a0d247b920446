/** Reads parts of the JSON that a key holds, as a document or as a string. */

import type { Steps } from '../../base/steps.ts';
import type { WorkBudget } from '../../json/budget.ts';
import { JsonError } from '../../json/error.ts';
import { exactJson } from '../../json/exact.ts';
import { Outline } from '../../json/outline.ts';
import { type Pointer, spanAt, withFields } from '../../json/pointer.ts';
import { type JsonText, textAt } from '../../json/spans.ts';
import { DOCUMENT_BYTES_MAX } from '../../json/splices.ts';
import { KIND_JSON } from '../../rows/names.ts';
import type { RowBody } from '../../rows/row.ts';

/** A key holds something that paths do not apply to. */
export class NotJson extends JsonError {}

/** @throws NotJson */
export function checkStringSize(bytes: number): void {
  if (bytes > DOCUMENT_BYTES_MAX)
    throw new NotJson(`the value has ${bytes} bytes, and paths apply to at most ${DOCUMENT_BYTES_MAX}`);
}

/** @throws NotJson */
export function* jsonOfString(value: Uint8Array, budget: WorkBudget): Steps<JsonText> {
  checkStringSize(value.length);
  try {
    return yield* exactJson(value, budget);
  } catch (error) {
    throw error instanceof JsonError
      ? new NotJson(`the stored value is not usable as JSON: ${error.message}`)
      : error;
  }
}

/**
 * Returns the value at a path, or undefined if there is none.
 * @param version from `readVersionsAsJson`
 * @param fields see `withFields`; they are relative to the path
 * @throws NotJson; JsonError beyond the budget
 */
export function* partOf(
  { kind, value }: RowBody,
  path: Pointer,
  fields: readonly Pointer[] | undefined,
  budget: WorkBudget,
): Steps<JsonText | undefined> {
  const text = kind === KIND_JSON ? value : yield* jsonOfString(value, budget);
  budget.allowFor(text);
  const document = new Outline(text);
  const span = spanAt(document, path, budget);
  return (
    span && (fields === undefined ? textAt(text, span) : yield* withFields(document, span, fields, budget))
  );
}

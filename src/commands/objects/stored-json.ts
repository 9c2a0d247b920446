/** Reads parts of the JSON that a key holds, as a document or as a string. */

import { JsonError } from '../../json/canonical.ts';
import { exactJson } from '../../json/exact.ts';
import { type Pointer, ScanBudget, spanAt, withFields } from '../../json/pointer.ts';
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

/** @throws NotJson; JsonError beyond the budget */
export function jsonOfString(value: Uint8Array, budget: ScanBudget): JsonText {
  checkStringSize(value.length);
  budget.charge(2 * value.length);
  try {
    return exactJson(value);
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
export function partOf(
  { kind, value }: RowBody,
  path: Pointer,
  fields?: readonly Pointer[],
  budget: ScanBudget = new ScanBudget(),
): JsonText | undefined {
  const text = kind === KIND_JSON ? value : jsonOfString(value, budget);
  const span = spanAt(text, path, budget);
  return span && (fields === undefined ? textAt(text, span) : withFields(text, span, fields, budget));
}

/** Changes stored documents through drafts. The commands of one batch pass the draft of a large document on, and so scan it once. */

import { BYTES_EMPTY } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import type { WorkBudget } from '../../json/budget.ts';
import { Draft } from '../../json/draft.ts';
import type { JsonText } from '../../json/spans.ts';
import type { Collection } from '../../rows/collection.ts';
import { setDocument } from '../../rows/document.ts';

const sharedBytesMin = 16 * 1024;
/** Nothing is charged for a shared draft, so it may hold only this many times the bytes of its document. */
const heldRatioMax = 2;

/** By the text that they have written, which lives as long as its batch. A draft that is in use, or that has failed, is not here. */
const drafts: WeakMap<JsonText, Draft> = new WeakMap();

export interface Changed<T> {
  /** Undefined if nothing was written, and empty if the document was removed. */
  readonly text: JsonText | undefined;
  readonly result: T;
}

/** @throws JsonError */
export function* changedText<T>(
  before: JsonText,
  budget: WorkBudget,
  change: (document: Draft) => Steps<T>,
): Steps<Changed<T>> {
  const document = drafts.get(before) ?? new Draft(before);
  drafts.delete(before);
  budget.allowFor(before);
  const { changes } = document;
  const result = yield* change(document);
  if (document.isRemoved) return { text: BYTES_EMPTY, result };
  document.endOperation(budget);
  if (document.changes === changes) return { text: undefined, result };
  const text = document.text(budget);
  if (text.length >= sharedBytesMin && document.heldBytes <= heldRatioMax * text.length)
    drafts.set(text, document);
  return { text, result };
}

/** Like `changedText`, and stores or deletes the document. */
export function* changeDocument<T>(
  collection: Collection,
  before: JsonText,
  budget: WorkBudget,
  change: (document: Draft) => Steps<T>,
): Steps<T> {
  const { text, result } = yield* changedText(before, budget, change);
  if (text?.length === 0) collection.clear();
  else if (text !== undefined) setDocument(collection, text);
  return result;
}

/** The steps `DOCUMENT` and `SETJSON` of a conditional transaction, through which HTTP and the client write whole documents. */

import type { ByteString } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import type { WorkBudget } from '../../json/budget.ts';
import { canonicalJson } from '../../json/canonical.ts';
import { JsonError } from '../../json/error.ts';
import { checkSize, DOCUMENT_BYTES_MAX } from '../../json/splices.ts';
import type { KeysView } from '../../node/api/api.ts';
import { setDocument } from '../../rows/document.ts';
import { KIND_CHUNKED, KIND_JSON } from '../../rows/names.ts';
import { KIND_STRING, type RowBody } from '../../rows/row.ts';
import { kindName } from '../keys/type-names.ts';
import type { PatchFailure } from './patch-step.ts';

/**
 * Returns the text of the document that a step writes. Like JSON.SET, it replaces no key of another type.
 * @param kind that of the key; undefined if it is missing
 */
export function* documentTextOf(
  value: Uint8Array,
  kind: number | undefined,
  budget: WorkBudget,
): Steps<Uint8Array | PatchFailure> {
  if (kind !== undefined && kind !== KIND_JSON) {
    const held = kindName(kind === KIND_CHUNKED ? KIND_STRING : kind);
    return { code: 'wrong-type', message: `the key holds a ${held}, and not a document: delete it first` };
  }
  try {
    const text = yield* canonicalJson(value, budget, DOCUMENT_BYTES_MAX);
    checkSize(text.length);
    return text;
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    return { code: 'invalid', message: `the value cannot be a document: ${error.message}` };
  }
}

/**
 * Replaces whatever the key holds by a document.
 * @param body its value is the text of the document
 * @param isNew see `KeysView.put`: without an expiry of its own, the document gets that of the policy
 */
export function putDocument(
  view: KeysView,
  key: ByteString,
  { value, expireAt }: RowBody,
  isNew: boolean,
): void {
  const collection = view.collection(key);
  if (collection.kind !== 0 && collection.kind !== KIND_JSON) collection.clear();
  setDocument(collection, value);
  collection.expireAt = expireAt === 0 && isNew ? collection.expireAtNew : expireAt;
}

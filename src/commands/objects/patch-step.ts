/**
 * The step `PATCH` of a conditional transaction, through which HTTP, the client and an embedded node change JSON in place. A
 * document stays a document, and a string stays a string.
 */

import { type ByteString, byteString, bytesOf, utf8Bytes, utf8Text } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import type { WorkBudget } from '../../json/budget.ts';
import { canonicalJson } from '../../json/canonical.ts';
import { JsonError } from '../../json/error.ts';
import { applyPatch, PatchConflict, parsePatch } from '../../json/patch.ts';
import type { KeysView } from '../../node/api/api.ts';
import { documentOf } from '../../rows/document.ts';
import { KIND_CHUNKED, KIND_JSON } from '../../rows/names.ts';
import { KIND_STRING, type RowBody } from '../../rows/row.ts';
import { changedText } from '../json/drafts.ts';
import { kindName } from '../keys/type-names.ts';
import { checkStringSize, jsonOfString, NotJson } from './stored-json.ts';

/** Why a patch was not applied, or a document not written. The codes are those of the HTTP API, and part of the reply of DURE.TRANSACT. */
export interface PatchFailure {
  readonly code: 'not-found' | 'siblings' | 'wrong-type' | 'patch-failed' | 'invalid';
  readonly message: string;
}

export interface PatchedKey {
  /** The key before the patch. */
  readonly before: RowBody;
  /** Undefined if the patch only tests. */
  readonly text: Uint8Array | undefined;
  /** A JSON array with the result of each `increment`. */
  readonly sums: Uint8Array;
}

/**
 * Computes the new value of a key, and writes nothing.
 * @param pending the transaction's buffered write to the key, if it has one
 */
export function* patchedKey(
  view: KeysView,
  key: ByteString,
  pending: { readonly body: RowBody | undefined; readonly isDocument?: boolean } | undefined,
  patch: Uint8Array,
  budget: WorkBudget,
): Steps<PatchedKey | PatchFailure> {
  const { versions } = pending === undefined ? view.versions(key, true) : { versions: [] };
  // The write would replace all siblings by a value that derives from one.
  if (versions.length > 1)
    return {
      code: 'siblings',
      message: `the key has ${versions.length} siblings, written concurrently: read them, and write one merged value first`,
    };
  const before = pending === undefined ? view.peek(key) : pending.body;
  if (before === undefined) return { code: 'not-found', message: 'there is no such key' };
  try {
    const operations = yield* parsePatch(patch, budget);
    let original: Uint8Array;
    if (before.kind === KIND_JSON) {
      original = pending?.isDocument === true ? before.value : documentOf(view.collection(key))!;
      for (const [at, each] of operations.entries())
        if ('value' in each) operations[at] = { ...each, value: yield* canonicalJson(each.value, budget) };
    } else original = yield* jsonOfString(stringOf(view, key, before), budget);
    const { text, result } = yield* changedText(original, budget, (draft) =>
      applyPatch(draft, operations, budget),
    );
    return { before, text, sums: bytesOf(`[${result.map((sum) => byteString(sum)).join()}]`) };
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    const code =
      error instanceof PatchConflict ? 'patch-failed' : error instanceof NotJson ? 'wrong-type' : 'invalid';
    return { code, message: error.message };
  }
}

function stringOf(view: KeysView, key: ByteString, { kind, value }: RowBody): Uint8Array {
  if (kind === KIND_STRING) return value;
  if (kind !== KIND_CHUNKED) throw new NotJson(`the key holds a ${kindName(kind)}, and not JSON`);
  const chunks = view.chunks(key);
  checkStringSize(chunks.length);
  return chunks.whole();
}

/** Returns the `results` of a transaction whose patch has failed. */
export function encodePatchFailure({ code, message }: PatchFailure): readonly Uint8Array[] {
  const written = 'nothing was written';
  return [bytesOf(code), utf8Bytes(message.includes(written) ? message : `${message}; ${written}`)];
}

export function decodePatchFailure(results: readonly unknown[]): PatchFailure {
  const [code, message] = (results as readonly Uint8Array[]).map((each) => utf8Text(each));
  return { code: code as PatchFailure['code'], message: message! };
}

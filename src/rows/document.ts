/**
 * A JSON document is a collection of `KIND_JSON` with one value, its canonical text (`src/json/canonical.ts`). It never has parts. It thus
 * expires, moves and is copied like any collection, and of two concurrent writes the later one wins whole.
 */

import type { ByteString } from '../base/bytes.ts';
import type { JsonText } from '../json/spans.ts';
import type { Collection } from './collection.ts';
import { KIND_JSON } from './names.ts';
import type { Values } from './values.ts';

/** The name of that value. */
export const DOCUMENT_NAME: ByteString = '';

/** @param values those of a document, or of a missing key */
export function documentOf(values: Values): JsonText | undefined {
  return values.get(DOCUMENT_NAME)?.value;
}

/** Creates or replaces a document, which keeps its expiry. @param collection a document, or a missing key */
export function setDocument(collection: Collection, text: JsonText): void {
  collection.kindNew = KIND_JSON;
  collection.set(DOCUMENT_NAME, text);
}

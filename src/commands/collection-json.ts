/**
 * Renders a collection as JSON, for clients that read a key without naming its type. A hash is an object, a
 * set or list an array, a sorted set an array of members with scores, and a stream an array of entries. A document is its own text.
 *
 * An element that is valid JSON, as the TypeScript client writes it, is embedded verbatim. Other text, as
 * Redis clients write it, becomes a string, and binary data becomes `{"base64": "…"}`.
 */

import { type ByteString, byteString, bytesOf, utf8Bytes } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import { runToEnd } from '../base/steps.ts';
import { strictUtf8Text } from '../base/utf8.ts';
import { jsonTextOf } from '../json/verbatim.ts';
import type { KeysApi, RequestOptions, Versions } from '../node/api/api.ts';
import type { Collection } from '../rows/collection.ts';
import { documentOf } from '../rows/document.ts';
import {
  isCollectionKind,
  KIND_CHUNKED,
  KIND_HASH,
  KIND_JSON,
  KIND_LIST,
  KIND_SET,
  KIND_SORTED_SET,
} from '../rows/names.ts';
import type { Entry } from '../rows/part.ts';
import { ID_MAX, ID_MIN, idText, Stream } from '../rows/stream.ts';
import { scoreOf } from './sorted-sets/score-order.ts';

function elementJson(bytes: Uint8Array): string {
  const json = jsonTextOf(bytes);
  if (json !== undefined) return json;
  const text = strictUtf8Text(bytes);
  return text === undefined ? `{"base64":"${bytes.toBase64()}"}` : JSON.stringify(text);
}

const array = (items: readonly string[]): string => `[${items.join(',')}]`;

/** Renders an object's member. A field name that is not valid text is rendered with one character per byte. */
function member(name: ByteString, value: Uint8Array): string {
  const isPlain = /^[ !#-[\]-~]*$/.test(name);
  return `${isPlain ? `"${name}"` : JSON.stringify(strictUtf8Text(bytesOf(name)) ?? name)}:${elementJson(value)}`;
}

const object = (members: readonly string[]): string => `{${members.join(',')}}`;

/** Renders a score. JSON has no infinity, so infinite scores become the strings that Redis uses. */
function scoreJson(score: number): string {
  return Number.isFinite(score) ? JSON.stringify(score) : score > 0 ? '"inf"' : '"-inf"';
}

function collectionJson(collection: Collection): string {
  const entries = (): readonly Entry[] => runToEnd(collection.entriesInSteps());
  const valueAt = (entry: Entry): Uint8Array => collection.valueOfEntry(entry).value;
  switch (collection.kind) {
    case KIND_HASH:
      return object(entries().map((entry) => member(collection.nameOf(entry), valueAt(entry))));
    case KIND_SET:
      return array(collection.names().map((name) => elementJson(bytesOf(name))));
    case KIND_SORTED_SET:
      return array(
        collection
          .names()
          .map((name) => ({ name, score: scoreOf(collection, name)! }))
          .sort((a, b) => a.score - b.score)
          .map(({ name, score }) => `{"member":${elementJson(bytesOf(name))},"score":${scoreJson(score)}}`),
      );
    case KIND_LIST:
      return array(entries().map((entry) => elementJson(valueAt(entry))));
    default: {
      const stream = new Stream(collection);
      const texts = stream.range(ID_MIN, ID_MAX).map((entry) => {
        const flat = stream.fieldsOf(entry);
        const fields = flat.flatMap((field, at) =>
          at % 2 === 0 ? [member(byteString(field), flat[at + 1]!)] : [],
        );
        return `{"id":"${idText(entry.id)}","fields":${object(fields)}}`;
      });
      return array(texts);
    }
  }
}

/**
 * Reads a key like the node's `readVersions`, but returns a collection as a JSON value.
 *
 * That takes a second read, which must not see an older state than the first: a write that requires the context would then
 * succeed, although its caller has seen a stale value. A first read that was not answered at once may have seen the leader's row,
 * so the second does not use `options.barrier`.
 */
export function readVersionsAsJson(
  data: Pick<KeysApi, 'readVersions' | 'readCollection'>,
  key: ByteString,
  options: RequestOptions,
  done: (error: CodedError | undefined, read: Versions | undefined) => void,
): void {
  let isAtOnce = true;
  data.readVersions(key, options, (error, read) => {
    const newest = read?.versions[0];
    if (newest === undefined || !isCollectionKind(newest.kind)) {
      done(error, read);
      return;
    }
    const { barrier: _, ...unshared } = options;
    data.readCollection(key, isAtOnce ? options : unshared, (failure, collection) => {
      if (failure !== undefined) done(failure, undefined);
      // The key was replaced between the two reads.
      else if (!isCollectionKind(collection!.kind) || collection!.kind === KIND_CHUNKED)
        readVersionsAsJson(data, key, unshared, done);
      else {
        const { kind } = collection!;
        const value = kind === KIND_JSON ? documentOf(collection!)! : utf8Bytes(collectionJson(collection!));
        done(undefined, { ...read!, versions: [{ ...newest, kind, value }] });
      }
    });
  });
  isAtOnce = false;
}

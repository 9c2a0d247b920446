/**
 * Renders a collection as JSON, for clients that read a key without naming its type. A hash is an object, a
 * set or list an array, a sorted set an array of members with scores, and a stream an array of entries.
 *
 * An element that is valid JSON, as the TypeScript client writes it, is embedded verbatim. Other text, as
 * Redis clients write it, becomes a string, and binary data becomes `{"base64": "…"}`.
 */

import { type ByteString, byteString, bytesOf, utf8Bytes } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import { jsonTextOf, strictUtf8Text } from '../base/json.ts';
import type { KeysApi, RequestOptions, Versions } from '../node/api/api.ts';
import type { Collection } from '../rows/collection.ts';
import {
  isCollectionKind,
  KIND_CHUNKED,
  KIND_HASH,
  KIND_LIST,
  KIND_SET,
  KIND_SORTED_SET,
} from '../rows/names.ts';
import { ID_MAX, ID_MIN, idText, Stream } from '../rows/stream.ts';
import { scoreOf } from './sorted-sets/score-order.ts';

function elementJson(bytes: Uint8Array): string {
  const json = jsonTextOf(bytes);
  if (json !== undefined) return json;
  const text = strictUtf8Text(bytes);
  return text === undefined ? `{"base64":"${bytes.toBase64()}"}` : JSON.stringify(text);
}

const array = (items: readonly string[]): string => `[${items.join(',')}]`;

/** Renders a JSON object. A field name that is not valid text is rendered with one character per byte. */
function object(pairs: readonly (readonly [Uint8Array, Uint8Array])[]): string {
  const members = pairs.map(([name, value]) => {
    return `${JSON.stringify(strictUtf8Text(name) ?? byteString(name))}:${elementJson(value)}`;
  });
  return `{${members.join(',')}}`;
}

/** Renders a score. JSON has no infinity, so infinite scores become the strings that Redis uses. */
function scoreJson(score: number): string {
  return Number.isFinite(score) ? JSON.stringify(score) : score > 0 ? '"inf"' : '"-inf"';
}

function collectionJson(collection: Collection): string {
  const names = collection.names();
  const valueAt = (name: ByteString): Uint8Array => collection.get(name)!.value;
  switch (collection.kind) {
    case KIND_HASH:
      return object(names.map((name) => [bytesOf(name), valueAt(name)]));
    case KIND_SET:
      return array(names.map((name) => elementJson(bytesOf(name))));
    case KIND_SORTED_SET:
      return array(
        names
          .map((name) => ({ name, score: scoreOf(collection, name)! }))
          .sort((a, b) => a.score - b.score)
          .map(({ name, score }) => `{"member":${elementJson(bytesOf(name))},"score":${scoreJson(score)}}`),
      );
    case KIND_LIST:
      return array(names.map((name) => elementJson(valueAt(name))));
    default: {
      const stream = new Stream(collection);
      const entries = stream.range(ID_MIN, ID_MAX).map((entry) => {
        const flat = stream.fieldsOf(entry);
        const fields = flat.flatMap((field, at) => (at % 2 === 0 ? [[field, flat[at + 1]!] as const] : []));
        return `{"id":"${idText(entry.id)}","fields":${object(fields)}}`;
      });
      return array(entries);
    }
  }
}

/** Reads a key like the node's `readVersions`, but returns a collection as a JSON value. */
export function readVersionsAsJson(
  data: Pick<KeysApi, 'readVersions' | 'readCollection'>,
  key: ByteString,
  options: RequestOptions,
  done: (error: CodedError | undefined, read: Versions | undefined) => void,
): void {
  data.readVersions(key, options, (error, read) => {
    const newest = read?.versions[0];
    if (newest === undefined || !isCollectionKind(newest.kind)) {
      done(error, read);
      return;
    }
    options.order?.onSecondRequest();
    data.readCollection(key, options, (failure, collection) => {
      if (failure !== undefined) done(failure, undefined);
      // The key was replaced between the two reads.
      else if (!isCollectionKind(collection!.kind) || collection!.kind === KIND_CHUNKED)
        readVersionsAsJson(data, key, options, done);
      else {
        const value = utf8Bytes(collectionJson(collection!));
        done(undefined, { ...read!, versions: [{ ...newest, value }] });
      }
    });
  });
}

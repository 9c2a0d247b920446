/**
 * A collection as a value, for who reads a key without asking for its kind: a hash is an object in JSON, a set or list an array, a sorted
 * set an array of members with their scores, a stream an array of entries.
 *
 * What they hold is put in letter by letter where it is JSON, as TypeScript programs write it. Other text, as Redis programs write it, is a
 * string, and what is no text either is `{"base64": "…"}`.
 */

import { base64UrlOf } from '../../base/base64.ts';
import { type ByteString, byteString, bytesOf, utf8Bytes } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { jsonOf, textOf } from '../../base/json.ts';
import type { KeysApi, RequestOptions, Versions } from '../../node/api/api.ts';
import type { Collection } from '../../rows/collection.ts';
import { isCollectionKind, KIND_HASH, KIND_LIST, KIND_SET, KIND_SORTED_SET } from '../../rows/names.ts';
import { scoreOf } from '../sorted-sets/score-order.ts';
import { ID_MAX, ID_MIN, idText, Stream } from '../streams/data-model.ts';

function base64Of(bytes: Uint8Array): string {
  const text = base64UrlOf(bytes).replaceAll('-', '+').replaceAll('_', '/');
  return text.padEnd(Math.ceil(text.length / 4) * 4, '=');
}

function shown(bytes: Uint8Array): string {
  const json = jsonOf(bytes);
  if (json !== undefined) return json;
  const text = textOf(bytes);
  return text === undefined ? `{"base64":"${base64Of(bytes)}"}` : JSON.stringify(text);
}

const array = (items: readonly string[]): string => `[${items.join(',')}]`;

/** An object. A field that is no text is shown by its bytes, each as one letter. */
function object(pairs: readonly (readonly [Uint8Array, Uint8Array])[]): string {
  const members = pairs.map(([name, value]) => {
    return `${JSON.stringify(textOf(name) ?? byteString(name))}:${shown(value)}`;
  });
  return `{${members.join(',')}}`;
}

/** A score as JSON can say it: an infinite one is the text that Redis has for it. */
function scoreJson(score: number): string {
  return Number.isFinite(score) ? JSON.stringify(score) : score > 0 ? '"inf"' : '"-inf"';
}

function textOfCollection(collection: Collection): string {
  const names = collection.names();
  const heldBy = (name: ByteString): Uint8Array => collection.get(name)!.value;
  switch (collection.kind) {
    case KIND_HASH:
      return object(names.map((name) => [bytesOf(name), heldBy(name)]));
    case KIND_SET:
      return array(names.map((name) => shown(bytesOf(name))));
    case KIND_SORTED_SET:
      return array(
        names
          .map((name) => ({ name, score: scoreOf(collection, name)! }))
          .sort((a, b) => a.score - b.score)
          .map(({ name, score }) => `{"member":${shown(bytesOf(name))},"score":${scoreJson(score)}}`),
      );
    case KIND_LIST:
      return array(names.map((name) => shown(heldBy(name))));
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

/** What a key holds, as `readVersions` of the node gives it, but for a collection, which is a value in JSON. */
export function readShown(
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
    data.readCollection(key, options, (failure, collection) => {
      if (failure !== undefined) done(failure, undefined);
      // It was replaced meanwhile.
      else if (!isCollectionKind(collection!.kind)) readShown(data, key, options, done);
      else {
        const value = utf8Bytes(textOfCollection(collection!));
        done(undefined, { ...read!, versions: [{ ...newest, value }] });
      }
    });
  });
}

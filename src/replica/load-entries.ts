/** Reads the node's metadata records at startup. */

import type { ByteString } from '../base/bytes.ts';
import type { Storage } from '../ports/storage.ts';
import { META_PREFIX } from '../rows/key.ts';

/** Receives whether every range read succeeded, and the keys of damaged entries. */
export type LoadCallback = (areRead: boolean, damaged: readonly ByteString[]) => void;

const limit = 1000;

/** The namespace of the site lane's consensus log. That of the other log is empty. */
export const SITE_LOG: ByteString = 'site:';

/** Returns the key under which a metadata record is stored in a namespace. */
export function inNamespace(namespace: ByteString, key: ByteString): ByteString {
  return namespace === '' ? key : META_PREFIX + namespace + key.slice(META_PREFIX.length);
}

/** The inverse of `inNamespace`. Keys of other namespaces are returned as they are. */
export function withoutNamespace(namespace: ByteString, stored: ByteString): ByteString {
  const prefix = META_PREFIX + namespace;
  return stored.startsWith(prefix) ? META_PREFIX + stored.slice(prefix.length) : stored;
}

/**
 * Reads all entries under the prefixes, one page at a time.
 * @param load returns false if the entry is damaged
 */
export function loadEntries(
  storage: Storage,
  namespace: ByteString,
  plainPrefixes: readonly ByteString[],
  load: (key: ByteString, value: Uint8Array) => boolean,
  done: LoadCallback,
): void {
  const prefixes = plainPrefixes.map((prefix) => inNamespace(namespace, prefix));
  let areRead = true;
  const damaged: ByteString[] = [];
  const loadPage = (at: number, from: ByteString): void => {
    storage.range({ from, to: `${prefixes[at]}\xff\xff`, limit }, (error, entries) => {
      if (error !== undefined) areRead = false;
      for (const { key, value } of entries)
        if (!load(withoutNamespace(namespace, key), value)) damaged.push(key);
      if (error === undefined && entries.length === limit) loadPage(at, `${entries.at(-1)!.key}\0`);
      else if (at + 1 < prefixes.length) loadPage(at + 1, prefixes[at + 1]!);
      else done(areRead, damaged);
    });
  };
  loadPage(0, prefixes[0]!);
}

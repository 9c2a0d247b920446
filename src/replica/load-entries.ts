/** Reads the node's metadata records at startup. */

import type { ByteString } from '../base/bytes.ts';
import type { Storage } from '../ports/storage.ts';

/** Receives whether every range read succeeded, and the keys of damaged entries. */
export type LoadCallback = (areRead: boolean, damaged: readonly ByteString[]) => void;

const limit = 1000;

/**
 * Reads all entries under the prefixes, one page at a time.
 * @param load returns false if the entry is damaged
 */
export function loadEntries(
  storage: Storage,
  prefixes: readonly ByteString[],
  load: (key: ByteString, value: Uint8Array) => boolean,
  done: LoadCallback,
): void {
  let areRead = true;
  const damaged: ByteString[] = [];
  const loadPage = (at: number, from: ByteString): void => {
    storage.range({ from, to: `${prefixes[at]}\xff\xff`, limit }, (error, entries) => {
      if (error !== undefined) areRead = false;
      for (const { key, value } of entries) if (!load(key, value)) damaged.push(key);
      if (error === undefined && entries.length === limit) loadPage(at, `${entries.at(-1)!.key}\0`);
      else if (at + 1 < prefixes.length) loadPage(at + 1, prefixes[at + 1]!);
      else done(areRead, damaged);
    });
  };
  loadPage(0, prefixes[0]!);
}

/** Decides which keys a report covers, and under which prefix it counts each. */

import { type ByteString, utf8ByteString } from '../../base/bytes.ts';
import { databaseOf, databasePrefix, keyInDatabase } from '../../ring/databases.ts';
import { keyJson } from '../api/key.ts';
import { prefixOf } from '../api/list.ts';
import { REPORT_DEFAULTS } from './limits.ts';
import type { PrefixJson, ReportQuery } from './schemas.ts';

/** Separators are sought in this many bytes after the selected prefix. */
const searchedBytesMax = 256;

export class Selection {
  /** Undefined for all databases. */
  readonly database: number | undefined;
  readonly #prefix: ByteString;
  readonly #depth: number;
  readonly #separators: ByteString;
  readonly #mayRead: (key: ByteString) => boolean;

  /**
   * @param mayRead receives a stored key
   * @throws Problem `invalid`
   */
  constructor(query: ReportQuery, mayRead: (key: ByteString) => boolean) {
    this.database = query.db;
    this.#prefix = prefixOf(query);
    this.#depth = query.depth ?? REPORT_DEFAULTS.depth;
    this.#separators = utf8ByteString(query.separators ?? REPORT_DEFAULTS.separators);
    this.#mayRead = mayRead;
  }

  /**
   * Names the database and prefix under which a stored key counts; undefined if the report does not cover it. The prefix ends at the
   * `depth`-th separator after the selected prefix, or at the last if there are fewer. So each key counts under exactly one.
   */
  groupOf(stored: ByteString): ByteString | undefined {
    const database = databaseOf(stored);
    const key = keyInDatabase(stored);
    if ((this.database ?? database) !== database || !key.startsWith(this.#prefix) || !this.#mayRead(stored))
      return undefined;
    let end = this.#prefix.length;
    const searchEnd = Math.min(key.length, end + searchedBytesMax);
    for (let at = end, found = 0; at < searchEnd && found < this.#depth; at++) {
      if (!this.#separators.includes(key[at]!)) continue;
      end = at + 1;
      found++;
    }
    // The selected prefix is left out, which bounds the length.
    return `${String.fromCharCode(database)}${key.slice(this.#prefix.length, end)}`;
  }

  /** Converts a result of `groupOf`. */
  prefixJson(name: ByteString): PrefixJson {
    const db = name.charCodeAt(0);
    const { key, keyBase64 } = keyJson(databasePrefix(db) + this.#prefix + name.slice(1));
    return key === undefined ? { db, prefixBase64: keyBase64 } : { db, prefix: key };
  }
}

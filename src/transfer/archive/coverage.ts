/** Says which keys the change feed covers. Within a generation coverage only shrinks, so a later one is safe for all earlier records. */

import { z } from 'zod';
import type { ByteString } from '../../base/bytes.ts';
import { databasePrefix } from '../../ring/databases.ts';
import type { DatabaseKey } from '../import/database-key.ts';

export interface Coverage {
  /** See `FeedOptions.prefixes`. */
  readonly prefixes: readonly ByteString[];
  /** The prefix of each policy, with its database prefix, and whether that policy lets the feed record its keys. */
  readonly policies: readonly { readonly prefix: ByteString; readonly isCovered: boolean }[];
}

export const coverageSchema: z.ZodType<Coverage> = z.object({
  prefixes: z.array(z.string()),
  policies: z.array(z.object({ prefix: z.string(), isCovered: z.boolean() })),
});

/** Returns a test of whether the feed has every write of a key. */
export function coverageTest({ prefixes, policies }: Coverage): (key: DatabaseKey) => boolean {
  const longestFirst = policies.toSorted((a, b) => b.prefix.length - a.prefix.length);
  return ({ database, key }) => {
    if (prefixes.length > 0 && !prefixes.some((prefix) => key.startsWith(prefix))) return false;
    const stored = databasePrefix(database) + key;
    return longestFirst.find(({ prefix }) => stored.startsWith(prefix))?.isCovered === true;
  };
}

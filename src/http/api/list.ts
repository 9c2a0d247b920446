/**
 * `GET /v1/keys`: lists keys by prefix, one page at a time.
 *
 * Keys are ordered by slot, not lexicographically, so a listing scans all keys and filters them. Each page
 * does a bounded amount of work (`scansMax` scans) and returns the matches, possibly none, with a cursor. A
 * prefix that contains a complete hash tag (`{user:7}:`) determines its slot, so only that slot is scanned. A
 * key that exists throughout the listing is returned at least once.
 */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import { type ByteString, byteString, utf8ByteString } from '../../base/bytes.ts';
import { murmur3 } from '../../base/murmur3.ts';
import type { ScanPage } from '../../node/api/api.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import type { Authenticator } from './authentication.ts';
import { decodeCursor, encodeCursor } from './cursor.ts';
import { bytesOfBase64, type KeyJson, keyJson, storedKey } from './key.ts';
import { Problem } from './problem.ts';
import { optionsOf } from './request-options.ts';
import { PER_OPERATION } from './route-access.ts';
import { LIST_LIMIT_DEFAULT, type ListQuery, QUERIES, validate } from './schemas.ts';
import type { UserNode } from './user-node.ts';

/** Limit on the scans for one page. */
const scansMax = 16;
/** Limit on the keys of one scan. Scans grow beyond the page size when the prefix filters out most keys. */
const keysPerScanMax = 1000;
/** By default, a page starts no further scan after this many milliseconds. */
const pageMsMax = 1000;

interface Page {
  readonly keys: readonly KeyJson[];
  readonly cursor: string | null;
}

export function addListRoute(app: FastifyInstance, authenticator: Authenticator): void {
  app.get('/keys', PER_OPERATION, async (request: FastifyRequest, reply) => {
    const page = await list(authenticator.nodeFor(request), validate(QUERIES.list, request.query, 'query'));
    return reply.header('cache-control', 'private, no-store').send(page);
  });
}

/** @throws Problem `invalid` */
export function prefixOf({ prefix, prefixBase64 }: Pick<ListQuery, 'prefix' | 'prefixBase64'>): ByteString {
  if (prefix !== undefined && prefixBase64 !== undefined) {
    throw new Problem('invalid', 'prefix and prefixBase64 are mutually exclusive');
  }
  if (prefixBase64 === undefined) return utf8ByteString(prefix ?? '');
  const bytes = bytesOfBase64(prefixBase64);
  if (bytes === undefined) throw new Problem('invalid', 'prefixBase64 is not base64');
  return byteString(bytes);
}

/** Returns the half-open range of scan positions that can contain keys with the prefix. */
function rangeOf(prefix: ByteString): readonly [number, number] {
  const open = prefix.indexOf('{');
  const close = prefix.indexOf('}', open);
  if (open < 0 || close <= open + 1) return [0, SLOT_COUNT * POSITIONS_PER_SLOT];
  const slot = slotOf(prefix);
  return [slot * POSITIONS_PER_SLOT, (slot + 1) * POSITIONS_PER_SLOT];
}

/** A matching key and its scan position. */
interface Match {
  readonly key: ByteString;
  readonly position: number;
}

const matchOf = (key: ByteString): Match => ({
  key,
  position: slotOf(key) * POSITIONS_PER_SLOT + murmur3(key),
});

async function list(node: UserNode, query: ListQuery): Promise<Page> {
  const prefix = storedKey(prefixOf(query), query.db);
  const [from, end] = rangeOf(prefix);
  const limit = query.limit ?? LIST_LIMIT_DEFAULT;
  const options = optionsOf(node, prefix, query);
  const deadline = node.info.monotonic() + (options.timeoutMs ?? pageMsMax);
  let position = query.cursor === undefined ? from : decodeCursor(query.cursor, prefix);
  let count = limit;
  const matches: Match[] = [];
  for (let scans = 0; scans < scansMax && matches.length < limit; scans++) {
    const timeoutMs = deadline - node.info.monotonic();
    if (scans > 0 && timeoutMs <= 0) break;
    let page: ScanPage;
    try {
      // The first scan has the node's own time limit, because it may have to read a large slot.
      page = await node.scan(position, count, scans === 0 ? options : { ...options, timeoutMs }, query.db);
    } catch (error) {
      // Return the progress so far. If the error persists, the next page reports it.
      if (scans === 0) throw error;
      break;
    }
    for (const { key } of page.entries) if (key.startsWith(prefix)) matches.push(matchOf(key));
    position = page.cursor === 0 ? end : page.cursor;
    if (position >= end) break;
    // Few keys matched the prefix, so scan more at a time.
    count = Math.min(keysPerScanMax, count * 4);
  }
  return pageOf(matches, limit, position >= end ? undefined : position, prefix);
}

/**
 * Builds a page from the first `limit` matches.
 * @param next the scan position after all matches; undefined if the scan is complete
 */
function pageOf(matches: Match[], limit: number, next: number | undefined, prefix: ByteString): Page {
  matches.sort((a, b) => a.position - b.position);
  let shown = Math.min(limit, matches.length);
  // A cursor cannot separate keys at the same position (hash collisions), so keep them on one page.
  while (shown > 0 && shown < matches.length && matches[shown]!.position === matches[shown - 1]!.position)
    shown++;
  const position = shown < matches.length ? matches[shown]!.position : next;
  return {
    keys: matches.slice(0, shown).map(({ key }) => keyJson(key)),
    cursor: position === undefined ? null : encodeCursor(position, prefix),
  };
}

/**
 * `GET /v1/changes` streams the change feed as server-sent events, and `/v1/changes/feed` describes the feed, and turns it on and off.
 *
 * ```
 * id: 1798363200000-17179869183
 * data: {"id":"1798363200000-17179869183","time":"2026-12-27T09:20:00.000Z","commands":[{"db":0,"name":"DEL","key":"a","args":["a"]}]}
 * ```
 *
 * A stream reads its next page only when the client has taken the last one, so a slow client holds one page and is not disconnected.
 */

import { Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { z } from 'zod';
import { type ByteString, ByteWriter, byteString, utf8Bytes } from '../../base/bytes.ts';
import { runToEnd } from '../../base/steps.ts';
import { commandsBulk, commandsJsonPieces } from '../../commands/changes/record-json.ts';
import { type FeedPage, type FeedRead, isStored } from '../../node/api/changes.ts';
import { parsePosition, positionText } from '../../rows/feed-position.ts';
import type { Authenticator } from './authentication.ts';
import { parseBody } from './body.ts';
import { type FeedJson, feedJson, recordJsonHead } from './changes-json.ts';
import { CHANGES_QUERY, FEED_SETTINGS, type FeedSettings } from './changes-schemas.ts';
import { HeldPages, type PageHolder } from './held-pages.ts';
import { bytesOfBase64, bytesOfText } from './key.ts';
import { Problem, problemBody, problemOf } from './problem.ts';
import { needing, PER_OPERATION } from './route-access.ts';
import { validate } from './schemas.ts';
import type { UserNode } from './user-node.ts';

/** Relative to `/v1`. */
export const CHANGES_ROUTE = '/changes';
export const FEED_ROUTE = '/changes/feed';

/** Limit on open streams. Each also counts against the server's connection limit. */
const streamsMax = 128;
const pageRecordsMax = 1000;
const pageBytesMax = 256 * 1024;
/** A stream lets other work run after it has written this much. */
const writeBytes = 64 * 1024;
/** An idle stream sends its cursor at this interval, in milliseconds, which also stops proxies from closing it. */
const idleMs = 15_000;
const noQuery = z.strictObject({});

export function addChangesRoutes(app: FastifyInstance, authenticator: Authenticator): void {
  const streams = { count: 0, pages: new HeldPages() };
  app.get(CHANGES_ROUTE, { ...PER_OPERATION, exposeHeadRoute: false }, (request, reply) =>
    follow(authenticator.nodeFor(request), request, reply, streams),
  );
  app.get(FEED_ROUTE, needing(['dure.changes', 'info']), (request, reply) => {
    validate(noQuery, request.query, 'query');
    const feed = feedJson(authenticator.nodeFor(request).describeFeed());
    return reply.header('cache-control', 'private, no-store').send(feed);
  });
  app.put(FEED_ROUTE, needing(['dure.changes', 'enable']), async (request): Promise<FeedJson> => {
    validate(noQuery, request.query, 'query');
    const { prefixes, ...limits } = parseBody(FEED_SETTINGS, request);
    const options = { ...limits, ...(prefixes && { prefixes: prefixes.map(prefixOf) }) };
    request.isIdempotent = true;
    return feedJson(await authenticator.nodeFor(request).enableFeed(options));
  });
  app.delete(FEED_ROUTE, needing(['dure.changes', 'disable']), async (request): Promise<FeedJson> => {
    validate(noQuery, request.query, 'query');
    request.isIdempotent = true;
    await authenticator.nodeFor(request).disableFeed();
    return feedJson(undefined);
  });
}

/** @throws Problem `invalid` */
function prefixOf(given: NonNullable<FeedSettings['prefixes']>[number]): ByteString {
  const bytes = typeof given === 'string' ? bytesOfText(given, 'a prefix') : bytesOfBase64(given.base64);
  if (bytes === undefined) throw new Problem('invalid', 'a prefix is not base64; nothing was changed');
  return byteString(bytes);
}

/** A browser that reconnects sends the same URL, so its header takes precedence. @throws Problem `invalid` */
function afterOf({ headers, query }: FastifyRequest): FeedRead['after'] {
  const { after = 'latest' } = validate(CHANGES_QUERY, query, 'query');
  const text = String(headers['last-event-id'] || after);
  const cursor = text === 'oldest' || text === 'latest' ? text : parsePosition(text);
  if (cursor !== undefined) return cursor;
  throw new Problem('invalid', 'after or Last-Event-ID must be oldest, latest, or the id of an event');
}

async function follow(
  node: UserNode,
  request: FastifyRequest,
  reply: FastifyReply,
  streams: { count: number; readonly pages: HeldPages },
): Promise<FastifyReply> {
  const after = afterOf(request);
  if (streams.count >= streamsMax)
    throw new Problem('overloaded', `${streamsMax} change streams are open on this node, which is the limit`);
  streams.count++;
  const stream: PageHolder = { isOpen: true, progressAt: 0, close: () => reply.raw.destroy() };
  const isWanted = (): boolean => stream.isOpen;
  reply.raw.once('close', () => {
    streams.count--;
    stream.isOpen = false;
    streams.pages.release(stream);
  });
  const read = (cursor: FeedRead['after'], waitMs: number): Promise<FeedPage> =>
    streams.pages.read(stream, () =>
      node.readFeed({ countMax: pageRecordsMax, bytesMax: pageBytesMax, after: cursor, waitMs, isWanted }),
    );
  // The first page decides the status. The short wait ends a search for records that the user may read.
  let first: FeedPage | undefined = await read(after, after === 'latest' ? 0 : 1);
  let { cursor } = first;

  async function* writesOf(page: FeedPage, start: string): AsyncGenerator<Uint8Array> {
    const writer = new ByteWriter();
    writer.rawText(start);
    for (const piece of eventsOf(page)) {
      const bytes = typeof piece === 'string' ? utf8Bytes(piece) : piece;
      if (bytes.length > 0 && writer.length + bytes.length <= writeBytes) writer.raw(bytes);
      else {
        if (writer.length > 0) yield writer.take();
        if (bytes.length > 0) yield bytes;
        stream.progressAt = performance.now();
        await setImmediate();
      }
    }
    yield writer.view();
    cursor = page.cursor;
  }

  async function* events(): AsyncGenerator<string | Uint8Array> {
    yield* writesOf(first!, 'retry: 1000\n\n');
    // The stream may last for days, and the page may be large.
    first = undefined;
    try {
      while (stream.isOpen) yield* writesOf(await read(cursor, idleMs), '');
    } catch (error) {
      const problem = problemOf(error);
      if (problem === undefined) throw error;
      yield `event: problem\ndata: ${JSON.stringify(problemBody(problem, true))}\n\n`;
    }
  }

  const body = Readable.from(events(), { objectMode: false });
  return reply.type('text/event-stream').header('cache-control', 'no-store').send(body);
}

/** Yields pieces of a bounded size. An event without data is not dispatched, but sets the client's `Last-Event-ID`. */
function* eventsOf({ records, cursor }: FeedPage): Generator<string | Uint8Array> {
  if (records.length === 0) yield `id: ${positionText(cursor)}\n\n`;
  for (const record of records) {
    yield `id: ${positionText(record.position)}\ndata: ${recordJsonHead(record)}`;
    if (isStored(record)) {
      // `readFeed` has encoded it.
      const bulk = runToEnd(commandsBulk(record)).chunks[0]!;
      const json = bulk.subarray(bulk.indexOf(0x0a) + 1, -2);
      for (let at = 0; at < json.length; at += writeBytes) yield json.subarray(at, at + writeBytes);
    } else {
      // No other reader shares this copy, so it is encoded only as fast as the client reads.
      yield* commandsJsonPieces(record.commands);
    }
    yield '}\n\n';
  }
}

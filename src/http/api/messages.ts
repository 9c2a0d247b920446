/**
 * `/v1/messages`: publish/subscribe over HTTP. `GET` returns a stream of server-sent events, which a browser
 * reads with `EventSource`. `POST` publishes its body.
 *
 * ```
 * GET /v1/messages?channel=news&pattern=chat:*
 *
 * data: {"channel":"news","text":"hello"}
 * ```
 *
 * The response starts once the subscription is active. Streams are exempt from the response time limit and
 * have their own concurrency limit. A subscriber that falls behind is disconnected, as on the Redis port.
 */

import { isUtf8 } from 'node:buffer';
import { PassThrough } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { z } from 'zod';
import { BYTES_EMPTY, type ByteString, bytesOf, utf8ByteString } from '../../base/bytes.ts';
import { escapeControls } from '../../base/control-characters.ts';
import { PATTERN_CHARS_MAX } from '../../base/glob.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import { jsonTextOf } from '../../json/verbatim.ts';
import {
  MESSAGE_BYTES_MAX,
  type Message,
  type Subscriber,
  TOPIC_CHANNEL,
  TOPIC_PATTERN,
} from '../../node/api/pubsub.ts';
import { promised } from '../promised.ts';
import type { Authenticator } from './authentication.ts';
import { idempotencyKeyOf } from './idempotency.ts';
import { type Json, jsonResponse, problems } from './openapi-parts.ts';
import { notDone, Problem } from './problem.ts';
import { PER_OPERATION } from './route-access.ts';
import { validate } from './schemas.ts';
import type { UserNode } from './user-node.ts';
import { keyField, valueField } from './value-json.ts';

/** Relative to `/v1`. */
export const MESSAGES_ROUTE = '/messages';

/** Limit on open streams. Each also counts against the server's connection limit. */
const streamsMax = 512;
/** Limit on the bytes buffered for a slow subscriber. */
const unreadBytesMax = 4 * 1024 * 1024;
/**
 * Interval of keep-alive comments, in milliseconds. They stop proxies from closing an idle stream, and detect
 * dead connections.
 */
const keepAliveMs = 15_000;
/** Limit on the length of a channel name, as on the Redis port. */
const channelBytesMax = 65_000;

const oneOrMany = z.union([z.string(), z.array(z.string())]).optional();
const listenQuery = z.strictObject({ channel: oneOrMany, pattern: oneOrMany });
const publishQuery = z.strictObject({ channel: z.string() });

export const PUBLISH_RESPONSE: z.ZodType<{ readonly receivers: number }> = z.object({
  receivers: z
    .int()
    .min(0)
    .meta({ description: 'Number of subscriptions, on all nodes, that received the message.' }),
});

export function addMessageRoutes(app: FastifyInstance, authenticator: Authenticator): void {
  const streams = { count: 0 };
  app.get(MESSAGES_ROUTE, { ...PER_OPERATION, exposeHeadRoute: false }, (request, reply) =>
    listen(authenticator.nodeFor(request), request, reply, streams),
  );
  app.post(MESSAGES_ROUTE, { ...PER_OPERATION, bodyLimit: MESSAGE_BYTES_MAX }, async (request) => {
    const { channel } = validate(publishQuery, request.query, 'query');
    if (idempotencyKeyOf(request) !== undefined) {
      const detail = 'messages are not deduplicated, so Idempotency-Key is not supported here';
      throw notDone('invalid', detail);
    }
    const payload = (request.body as Uint8Array | undefined) ?? BYTES_EMPTY;
    return {
      receivers: await authenticator.nodeFor(request).publish(nameOf(channel, channelBytesMax), payload),
    };
  });
}

function nameOf(text: string, bytesMax: number): ByteString {
  const name = utf8ByteString(text);
  if (name.length <= bytesMax) return name;
  throw notDone('invalid', `the name has ${name.length} bytes, and the limit is ${bytesMax}`);
}

async function listen(
  node: UserNode,
  request: FastifyRequest,
  reply: FastifyReply,
  streams: { count: number },
): Promise<FastifyReply> {
  const query = validate(listenQuery, request.query, 'query');
  const channels = [query.channel ?? []].flat().map((name) => nameOf(name, channelBytesMax));
  const patterns = [query.pattern ?? []].flat().map((name) => nameOf(name, PATTERN_CHARS_MAX));
  if (channels.length + patterns.length === 0) {
    throw notDone('invalid', 'specify a channel or pattern: ?channel=news, or ?pattern=news:*');
  }
  if (streams.count >= streamsMax) {
    throw new Problem(
      'overloaded',
      `${streamsMax} message streams are open on this node, which is the limit`,
    );
  }
  streams.count++;
  const stream = new MessageStream();
  const subscriber: Subscriber = {
    take: (message) => stream.send(message),
    onMissed: () => stream.destroy(),
  };
  reply.raw.once('close', () => {
    streams.count--;
    stream.destroy();
    node.unsubscribe(TOPIC_CHANNEL, channels, subscriber);
    node.unsubscribe(TOPIC_PATTERN, patterns, subscriber);
  });
  await subscribe(node, TOPIC_CHANNEL, channels, subscriber, stream);
  await subscribe(node, TOPIC_PATTERN, patterns, subscriber, stream);
  return reply.type('text/event-stream').header('cache-control', 'no-store').send(stream);
}

function subscribe(
  node: UserNode,
  kind: typeof TOPIC_CHANNEL | typeof TOPIC_PATTERN,
  names: readonly ByteString[],
  subscriber: Subscriber,
  stream: MessageStream,
): Promise<void> {
  return promised((done) =>
    node.subscribe(kind, names, subscriber, (error) => {
      // The client disconnected while the subscription was being announced to other nodes.
      if (stream.destroyed) node.unsubscribe(kind, names, subscriber);
      done(error);
    }),
  );
}

/** Formats messages as server-sent events. */
class MessageStream extends PassThrough {
  readonly #keepAliveTimer: NodeJS.Timeout;

  constructor() {
    super();
    // The first write sends the headers. The reconnect delay is short because a disconnected client misses
    // messages.
    this.write('retry: 1000\n\n');
    this.#keepAliveTimer = setInterval(() => this.write(':\n\n'), keepAliveMs).unref();
  }

  send({ kind, name, channel, payload }: Message): void {
    if (this.destroyed) return;
    const pattern =
      kind === TOPIC_PATTERN ? `"pattern":${JSON.stringify(strictUtf8Text(bytesOf(name)))},` : '';
    const data = `{${keyField(channel, 'channel')},${pattern}${payloadField(payload)}}`;
    // JSON may have tabs and line ends between its tokens, and each line needs its own `data:` prefix.
    const lines = data.replaceAll('\t', ' ').split(/\r\n|\r|\n/);
    this.write(`${lines.map((line) => `data: ${escapeControls(line)}\n`).join('')}\n`);
    if (this.writableLength + this.readableLength > unreadBytesMax) this.destroy();
  }

  override _destroy(error: Error | null, callback: (error?: Error | null) => void): void {
    clearInterval(this.#keepAliveTimer);
    super._destroy(error, callback);
  }
}

/** Embeds JSON verbatim, other UTF-8 as `text`, and anything else as `base64`. */
function payloadField(payload: Uint8Array): string {
  const json = jsonTextOf(payload);
  return json === undefined ? valueField(payload, isUtf8(payload) ? 'text' : 'bytes') : `"value":${json}`;
}

/** Returns the OpenAPI path item. */
export function messagesPath(): Json {
  const names = (name: string, description: string): Json => ({
    name,
    in: 'query',
    required: false,
    description,
    schema: { type: 'array', items: { type: 'string' } },
  });
  return {
    get: {
      operationId: 'listen',
      summary: 'Subscribe to messages as server-sent events',
      description:
        'The stream starts once the subscription is active, and stays open until the client closes it. Each event is JSON with `channel`, `pattern` for a pattern subscription, and the message: as `value` if it is JSON, otherwise as `text` or `base64`.',
      parameters: [
        names('channel', 'A channel; may be given several times.'),
        names('pattern', 'A glob pattern of channels; may be given several times.'),
      ],
      responses: {
        200: { description: 'Events.', content: { 'text/event-stream': { schema: { type: 'string' } } } },
        ...problems(),
      },
    },
    post: {
      operationId: 'publish',
      summary: 'Publish a message',
      parameters: [
        {
          name: 'channel',
          in: 'query',
          required: true,
          description: 'The channel.',
          schema: { type: 'string' },
        },
      ],
      requestBody: {
        required: true,
        content: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } },
      },
      responses: {
        200: jsonResponse('The number of receivers.', 'Published'),
        ...problems('body-too-large'),
      },
    },
  };
}

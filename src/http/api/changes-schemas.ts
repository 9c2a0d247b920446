/** The schemas and the OpenAPI paths of the change feed (`changes.ts`). */

import { z } from 'zod';
import {
  FEED_BYTES_MIN,
  FEED_PREFIXES_MAX,
  FEED_RETENTION_MS_MAX,
  FEED_RETENTION_MS_MIN,
} from '../../node/api/changes.ts';
import type { BytesJson, FeedJson } from './changes-json.ts';
import {
  CHANGE_PROBLEMS,
  COORDINATOR_ERRORS,
  headerParameter,
  type Json,
  jsonRequest,
  jsonResponse,
  parametersOf,
  problems,
} from './openapi-parts.ts';

const bytes: z.ZodType<BytesJson> = z.union([z.string(), z.strictObject({ base64: z.string() })]);

export const CHANGES_QUERY: z.ZodType<{ readonly after?: string | undefined }> = z.strictObject({
  after: z
    .string()
    .optional()
    .meta({ description: 'The id of an event, `oldest`, or `latest`, which is the default.' }),
});

export interface FeedSettings {
  readonly retentionMs?: number;
  readonly bytesMax?: number;
  readonly prefixes?: readonly BytesJson[];
}

const retentionMs = z
  .int()
  .min(FEED_RETENTION_MS_MIN)
  .max(FEED_RETENTION_MS_MAX)
  .meta({ description: 'How long records are kept; 24 hours by default.' });
const bytesMax = z
  .int()
  .min(FEED_BYTES_MIN)
  .meta({ description: 'Records are dropped sooner if a node holds more; 1 GiB by default.' });
const prefixes = z
  .array(bytes)
  .max(FEED_PREFIXES_MAX)
  .meta({ description: 'Only the keys that begin with one of these. An empty list stands for all keys.' });

export const FEED_SETTINGS: z.ZodType<FeedSettings> = z.strictObject({
  retentionMs: retentionMs.exactOptional(),
  bytesMax: bytesMax.exactOptional(),
  prefixes: prefixes.exactOptional(),
});

export const FEED_RESPONSE: z.ZodType<FeedJson> = z.union([
  z.object({ enabled: z.literal(false) }),
  z.object({
    enabled: z.literal(true),
    generation: z.int().meta({ description: 'Rises whenever the feed begins again.' }),
    floor: z
      .string()
      .nullable()
      .meta({ description: 'The oldest valid cursor; null while the feed starts.' }),
    retentionMs,
    bytesMax,
    bytes: z.number().meta({ description: 'The size of the feed on this node.' }),
    prefixes,
    uncovered: z
      .array(z.object({ db: z.int(), prefix: bytes }))
      .meta({ description: 'The prefixes whose policies keep their writes out of the feed.' }),
  }),
]);

export const CHANGE_RECORD: z.ZodType = z.object({
  id: z.string(),
  time: z.iso.datetime(),
  commands: z.array(
    z.object({
      db: z.int(),
      name: z.string(),
      key: bytes.optional().meta({ description: 'Omitted for FLUSHDB and FLUSHALL.' }),
      args: z.array(bytes).meta({ description: 'All arguments after the name, including the key.' }),
    }),
  ),
});

/** Returns the OpenAPI path items. */
export function changesPaths(): Json {
  const lastEventId = headerParameter(
    'Last-Event-ID',
    'Takes the place of `after`. A browser sends it when it reconnects.',
  );
  const changed = {
    200: jsonResponse('The cluster has agreed on the change.', 'Feed'),
    ...CHANGE_PROBLEMS,
  };
  return {
    '/v1/changes': {
      get: {
        operationId: 'followChanges',
        summary: 'Follow the change feed as server-sent events',
        description:
          'The data of each event is a `ChangeRecord`, with the commands on keys that the user may read. Its id resumes the stream at any node. After an error, the stream ends with an event named `problem`, whose data is a `Problem`.',
        parameters: [...parametersOf(CHANGES_QUERY), lastEventId],
        responses: {
          200: { description: 'Events.', content: { 'text/event-stream': { schema: { type: 'string' } } } },
          ...problems(...COORDINATOR_ERRORS, 'feed-off', 'cursor-expired'),
        },
      },
    },
    '/v1/changes/feed': {
      get: {
        operationId: 'describeFeed',
        summary: 'Describe the change feed',
        responses: { 200: jsonResponse('The feed.', 'Feed'), ...problems() },
      },
      put: {
        operationId: 'enableFeed',
        summary: 'Turn the change feed on, or change its settings',
        description:
          'If the feed is on, omitted settings stay as they are. Other prefixes begin a new feed, in which earlier cursors have expired.',
        requestBody: jsonRequest('FeedSettings', false),
        responses: changed,
      },
      delete: {
        operationId: 'disableFeed',
        summary: 'Turn the change feed off, and delete its records',
        responses: changed,
      },
    },
  };
}

/**
 * Generates the OpenAPI 3.1 document from the schemas that validate requests (`schemas.ts`) and the table of
 * errors (`problem.ts`).
 */

import { z } from 'zod';
import { PATCH_OPERATIONS_MAX, VALUE_OPERATIONS } from '../../json/patch.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { REPORT_QUERY, reportPaths, TOP_RESPONSE, USAGE_RESPONSE } from '../reports/schemas.ts';
import { ACCEPTED_LOSS, acceptLossPath } from './accept-loss.ts';
import { CHANGE_RECORD, changesPaths, FEED_RESPONSE, FEED_SETTINGS } from './changes-schemas.ts';
import { DRAIN_REQUEST, DRAIN_RESPONSE, drainPath } from './drain.ts';
import { TOKEN_REQUEST, TOKEN_RESPONSE, tokenPath } from './join-tokens.ts';
import { MAINTENANCE_WINDOW, maintenancePath } from './maintenance.ts';
import { messagesPath, PUBLISH_RESPONSE } from './messages.ts';
import {
  COORDINATOR_ERRORS,
  headerParameter,
  type Json,
  jsonBody,
  jsonRequest,
  jsonResponse,
  parametersOf,
  problems,
  refTo,
  schemaOf,
} from './openapi-parts.ts';
import { JSON_PATCH_TYPE, MERGE_PATCH_TYPE } from './patch-key.ts';
import { POLICY_SCHEMAS, policyPaths } from './policy-schemas.ts';
import type { ProblemCode } from './problem.ts';
import { BODIES, QUERIES } from './schemas.ts';
import { TOPOLOGY_RESPONSE, TOPOLOGY_SCHEMAS, topologyPaths } from './topology-schemas.ts';

const keyParameter: Json = {
  name: 'key',
  in: 'path',
  required: true,
  description: 'The bytes of the key, percent-encoded (UTF-8 for text). Slashes need not be encoded.',
  schema: { type: 'string', minLength: 1 },
};

const ifMatch = headerParameter(
  'If-Match',
  'One or more ETags from reads. Under last-write-wins, the write fails with 412 unless the key still matches one. Under siblings, send one ETag: the write replaces the siblings that the read returned. * requires that the key exists.',
);
const ifNoneMatch = headerParameter('If-None-Match', '* requires that the key does not exist.');
const context = headerParameter(
  'Dure-Context',
  'The causal context from a read. Unlike If-Match, it does not make the write conditional.',
);
const idempotencyKey = headerParameter(
  'Idempotency-Key',
  'A unique string, such as a UUID. For 24 hours, the same request with the same key returns the first result and writes nothing, on any node.',
);

function header(description: string, format?: string): Json {
  return { description, schema: { type: 'string', ...(format === undefined ? {} : { format }) } };
}

const valueHeaders: Json = {
  ETag: header('The causal context in quotes; with several siblings, followed by a dot and their count.'),
  'Dure-Context': header('The causal context, base64url.'),
  'Dure-Siblings': header('Number of values (siblings) of the key.'),
};
const versionHeaders: Json = {
  ...valueHeaders,
  'Dure-Written-At': header('Time of the write, by the clock of its coordinator.', 'date-time'),
  'Dure-Expires-At': header('Expiry time; omitted if the value does not expire.', 'date-time'),
};

const anyBody: Json = {
  'application/json': { schema: {} },
  'text/plain': { schema: { type: 'string' } },
  'application/octet-stream': { schema: { type: 'string', format: 'binary' } },
};

const writeErrors: readonly ProblemCode[] = [
  'idempotency-key-reused',
  ...COORDINATOR_ERRORS,
  'pair-too-large',
  'body-too-large',
  'precondition-failed',
  'siblings',
  'siblings-full',
  'unsupported-media-type',
  'storage-full',
  'straggler',
];

const readOperation: {
  readonly parameters: readonly Json[];
  readonly responses: Readonly<Record<string, Json>>;
} = {
  parameters: [
    headerParameter('If-Match', 'ETags. The response is 412 unless the key matches one.'),
    headerParameter('If-None-Match', 'ETags. The response is 304 if the key matches one.'),
    ...parametersOf(QUERIES.get),
  ],
  responses: {
    200: {
      description: 'The value as stored, or the selected part.',
      headers: versionHeaders,
      content: anyBody,
    },
    300: {
      description: 'The key has siblings (concurrent writes). A write with this ETag replaces them.',
      headers: valueHeaders,
      content: jsonBody('Siblings'),
    },
    304: { description: 'Not modified.' },
    ...problems(
      ...COORDINATOR_ERRORS,
      'not-found',
      'no-such-path',
      'wrong-type',
      'not-acceptable',
      'precondition-failed',
    ),
  },
};

const pointer = z.string().meta({ description: 'A JSON Pointer (RFC 6901).', example: '/price' });
const jsonPatch = z
  .array(
    z.union([
      z.looseObject({ op: z.enum(VALUE_OPERATIONS), path: pointer, value: z.unknown() }),
      z.looseObject({ op: z.enum(['move', 'copy']), path: pointer, from: pointer }),
      z.looseObject({ op: z.enum(['remove', 'unset']), path: pointer }),
    ]),
  )
  .max(PATCH_OPERATIONS_MAX)
  .meta({ description: 'A JSON Patch (RFC 6902). set, unset, increment, append and merge are extensions.' });
const patchSums = z.object({ sums: z.array(z.number()) });

const patchOperation: Json = {
  operationId: 'patchKey',
  summary: 'Change parts of a JSON value',
  description:
    'The patch is applied atomically to an existing string with JSON, or to a document. The key keeps its type and its expiry. A key with siblings is not changed.',
  parameters: [
    headerParameter(
      'If-Match',
      'ETags. The response is 412 unless the key matches one, also under siblings.',
    ),
    idempotencyKey,
    ...parametersOf(QUERIES.patch),
  ],
  requestBody: {
    required: true,
    content: {
      [MERGE_PATCH_TYPE]: { schema: { description: 'A JSON Merge Patch (RFC 7396).' } },
      [JSON_PATCH_TYPE]: { schema: refTo('JsonPatch') },
    },
  },
  responses: {
    200: jsonResponse('Applied. The result of each increment, in order.', 'PatchSums'),
    204: { description: 'Applied.' },
    ...problems(...writeErrors, 'not-found', 'wrong-type', 'patch-failed'),
  },
};

function keyPath(pairBytesMax: number): Json {
  return {
    parameters: [keyParameter],
    get: { operationId: 'getKey', summary: 'Read a key', ...readOperation },
    head: {
      operationId: 'headKey',
      summary: 'Read the metadata of a key',
      ...readOperation,
      responses: Object.fromEntries(
        Object.entries(readOperation.responses).map(([status, { content: _, ...rest }]) => [status, rest]),
      ),
    },
    put: {
      operationId: 'putKey',
      summary: 'Write a key',
      description: `Key and value together are at most ${pairBytesMax} bytes. JSON is stored without whitespace between tokens; other content is stored unchanged. JSON keeps a document a document, and type=document creates one. A document has its own size limit, and stores its numbers in canonical form.`,
      parameters: [
        ifMatch,
        ifNoneMatch,
        context,
        idempotencyKey,
        headerParameter('Dure-TTL', 'Alternative to the ttl query parameter.'),
        ...parametersOf(QUERIES.put),
      ],
      requestBody: { required: true, content: anyBody },
      responses: {
        201: { description: 'Created (If-None-Match: *).' },
        204: { description: 'Written.' },
        ...problems(...writeErrors, 'wrong-type'),
      },
    },
    patch: patchOperation,
    delete: {
      operationId: 'deleteKey',
      summary: 'Delete a key',
      description: 'Succeeds even if the key does not exist.',
      parameters: [ifMatch, context, idempotencyKey, ...parametersOf(QUERIES.delete)],
      responses: { 204: { description: 'Deleted.' }, ...problems(...writeErrors) },
    },
  };
}

const listPath: Json = {
  get: {
    operationId: 'listKeys',
    summary: 'List keys by prefix',
    description:
      'Keys are unordered. Each page scans a bounded part of the key space and may contain few or no matches; continue until cursor is null.',
    parameters: parametersOf(QUERIES.list),
    responses: {
      200: jsonResponse('A page of keys.', 'Keys'),
      ...problems(...COORDINATOR_ERRORS),
    },
  },
};

const batchPath: Json = {
  post: {
    operationId: 'batch',
    summary: 'Execute a batch of operations',
    description: 'Operations are neither atomic nor ordered, and each has its own status.',
    parameters: [idempotencyKey, ...parametersOf(QUERIES.batch)],
    requestBody: jsonRequest('Batch'),
    responses: {
      200: jsonResponse('One result per operation, in request order.', 'BatchAnswer'),
      ...problems('body-too-large', 'unsupported-media-type', 'idempotency-key-reused'),
    },
  },
};

const transactionsPath: Json = {
  post: {
    operationId: 'transact',
    summary: 'Execute operations atomically',
    description:
      'If cross-slot is split, all keys must be in one slot, for example through a common {tag}. Preconditions are evaluated first, against the state before the transaction. If any fails, nothing is written and `failed` lists the operations. Otherwise the operations run in order.',
    parameters: [idempotencyKey, ...parametersOf(QUERIES.transaction)],
    requestBody: jsonRequest('Transaction'),
    responses: {
      200: jsonResponse('Committed. One result per operation, in request order.', 'TransactionAnswer'),
      ...problems(...writeErrors, 'wrong-type'),
    },
  },
};

/** Returns the OpenAPI document for this node's configuration. */
export function openApiDocument(parts: {
  readonly node: NodeApi;
  readonly version: string;
  readonly secured: boolean;
}): Json {
  return {
    openapi: '3.1.0',
    info: {
      title: 'Dure: data API',
      version: parts.version,
      description: 'A distributed key-value store: any node accepts any request.',
      license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
    },
    servers: [{ url: '/' }],
    ...(parts.secured ? { security: [{ bearer: [] }, { basic: [] }] } : {}),
    paths: {
      '/v1/keys/{key}': keyPath(parts.node.pairBytesMax),
      '/v1/keys': listPath,
      ...reportPaths(problems, parametersOf(REPORT_QUERY)),
      '/v1/batch': batchPath,
      '/v1/transactions': transactionsPath,
      '/v1/messages': messagesPath(),
      ...changesPaths(),
      ...policyPaths(),
      ...topologyPaths(),
      '/v1/nodes/{id}/drain': drainPath(),
      '/v1/maintenance': maintenancePath(),
      '/v1/accept-loss': acceptLossPath(),
      '/v1/nodes/token': tokenPath(),
    },
    components: {
      schemas: {
        Problem: schemaOf(BODIES.problem),
        Siblings: schemaOf(BODIES.siblings),
        JsonPatch: schemaOf(jsonPatch),
        PatchSums: schemaOf(patchSums),
        Keys: schemaOf(BODIES.keys),
        Top: schemaOf(TOP_RESPONSE),
        Usage: schemaOf(USAGE_RESPONSE),
        Batch: schemaOf(BODIES.batch),
        BatchAnswer: schemaOf(BODIES.batchAnswer),
        Transaction: schemaOf(BODIES.transaction),
        TransactionAnswer: schemaOf(BODIES.transactionAnswer),
        Published: schemaOf(PUBLISH_RESPONSE),
        ChangeRecord: schemaOf(CHANGE_RECORD),
        Feed: schemaOf(FEED_RESPONSE),
        FeedSettings: schemaOf(FEED_SETTINGS),
        ...Object.fromEntries(
          Object.entries(POLICY_SCHEMAS).map(([name, schema]) => [name, schemaOf(schema)]),
        ),
        Topology: schemaOf(TOPOLOGY_RESPONSE),
        ...Object.fromEntries(
          Object.entries(TOPOLOGY_SCHEMAS).map(([name, schema]) => [name, schemaOf(schema, 'input')]),
        ),
        NodeDrain: schemaOf(DRAIN_REQUEST, 'input'),
        NodeDrained: schemaOf(DRAIN_RESPONSE),
        MaintenanceWindow: schemaOf(MAINTENANCE_WINDOW),
        AcceptedLoss: schemaOf(ACCEPTED_LOSS),
        TokenWish: schemaOf(TOKEN_REQUEST, 'input'),
        Token: schemaOf(TOKEN_RESPONSE),
      },
      securitySchemes: {
        bearer: { type: 'http', scheme: 'bearer', description: 'The password of the default user.' },
        basic: {
          type: 'http',
          scheme: 'basic',
          description: 'A user name and password. An empty name means the default user.',
        },
      },
    },
  };
}

/**
 * Request and response schemas of the data API. The routes validate requests with them, and the OpenAPI
 * document (`openapi.ts`) is generated from them, so the two cannot diverge.
 *
 * Unknown parameters are errors: the typo `?tlt=30s` must not store a value that never expires.
 */

import type { FastifyRequest } from 'fastify';
import { z } from 'zod';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import type { KeyJson } from './key.ts';
import type { Representation } from './media.ts';
import { notDone } from './problem.ts';

/** Limit on the operations of a batch or transaction. */
export const BATCH_OPERATIONS_MAX = 128;
/** The largest `limit` of a key listing. */
export const LIST_LIMIT_MAX = 1000;
export const LIST_LIMIT_DEFAULT = 100;
/** The largest `timeout` of a request, in milliseconds. */
export const TIMEOUT_MS_MAX = 30_000;

/** Query parameters common to all key routes. */
export interface ConsistencyQuery {
  readonly db?: number | undefined;
  readonly consistency?: string | undefined;
  readonly r?: number | undefined;
  readonly w?: number | undefined;
  readonly quorum?: 'strict' | 'sloppy' | undefined;
  readonly timeout?: string | undefined;
}

export interface GetQuery extends ConsistencyQuery {
  readonly path?: string | undefined;
  readonly fields?: string | undefined;
  readonly as?: Representation | undefined;
  readonly siblings?: 'all' | 'newest' | undefined;
}

/** See `put.ts`. */
export type ValueType = 'document' | 'string';

export interface PutQuery extends ConsistencyQuery {
  readonly type?: ValueType | undefined;
  readonly ttl?: string | undefined;
}

export interface ListQuery extends ConsistencyQuery {
  readonly prefix?: string | undefined;
  readonly prefixBase64?: string | undefined;
  readonly limit?: number | undefined;
  readonly cursor?: string | undefined;
}

interface GetOperation extends KeyJson {
  readonly op: 'get';
  readonly as?: Representation | undefined;
  readonly siblings?: 'all' | 'newest' | undefined;
}

/** The value of an operation. Exactly one field must be set. */
export interface OperationValue {
  readonly value?: unknown;
  readonly text?: string | undefined;
  readonly base64?: string | undefined;
}

interface Conditional {
  readonly ifMatch?: string | undefined;
  readonly ifNoneMatch?: '*' | undefined;
}

interface PutOperation extends KeyJson, OperationValue, Conditional {
  readonly op: 'put';
  readonly type?: ValueType | undefined;
  readonly ttl?: string | undefined;
}

interface DeleteOperation extends KeyJson {
  readonly op: 'delete';
  readonly ifMatch?: string | undefined;
}

export type BatchOperation = GetOperation | PutOperation | DeleteOperation;

export interface Batch {
  readonly operations: readonly BatchOperation[];
}

interface ReadOperation extends KeyJson {
  readonly op: 'get';
  readonly as?: Representation | undefined;
}

interface IncrementOperation extends KeyJson, Conditional {
  readonly op: 'increment';
  readonly by?: number | undefined;
}

interface CheckOperation extends KeyJson, OperationValue, Conditional {
  readonly op: 'check';
}

/** Sets or removes a hash field. */
interface FieldOperation extends KeyJson, OperationValue {
  readonly op: 'set' | 'unset';
  readonly field: string;
}

/** Appends a value to a list, or adds it to or removes it from a set. */
interface ElementOperation extends KeyJson, OperationValue {
  readonly op: 'push' | 'add' | 'remove';
}

/** Removes and returns the first element of a list. */
interface ShiftOperation extends KeyJson {
  readonly op: 'shift';
  readonly as?: Representation | undefined;
}

export type TransactionOperation =
  | FieldOperation
  | ElementOperation
  | ShiftOperation
  | ReadOperation
  | PutOperation
  | DeleteOperation
  | IncrementOperation
  | CheckOperation;

export interface Transaction {
  readonly operations: readonly TransactionOperation[];
}

/** Returns the schema of an integer query parameter. */
export function integerParameter(min: number, max: number, description: string): z.ZodType<number> {
  return z
    .string()
    .regex(/^\d{1,9}$/, 'expected a whole number')
    .transform(Number)
    .pipe(z.int().min(min).max(max))
    .meta({ description });
}

const duration = z
  .string()
  .regex(/^\d{1,12}(ms|s|m|h|d)$/, 'expected a time with its unit, such as 500ms, 30s, 15m, 12h or 7d')
  .meta({ example: '30s' });

const ttl = duration.meta({
  description: 'Time to live. Without it the default of the key’s policy applies.',
});
const ttlOrKeep = z
  .string()
  .regex(
    /^(\d{1,12}(ms|s|m|h|d)|keep)$/,
    'expected a time with its unit, such as 500ms, 30s, 15m, 12h or 7d, or keep',
  )
  .meta({
    description:
      'Time to live. Without it the default of the key’s policy applies. With keep, the key must exist, and its expiry stays as it is.',
    example: '30s',
  });
const valueType = z.enum(['document', 'string']).meta({
  description:
    'document: store a JSON document, unless the key holds another type. string: store a string, also in place of a document. By default, JSON keeps a document a document, and is otherwise stored as a string.',
});
const as = z
  .enum(['json', 'text', 'bytes'])
  .meta({ description: 'The representation of the value. Overrides Accept.' });
const siblings = z
  .enum(['all', 'newest'])
  .meta({ description: 'If the key has siblings, return all (300) or only the newest (200).' });

const consistency = {
  consistency: z.string().max(512).optional().meta({
    description:
      'Overrides the key’s policy for this request: PA/EL, PA/EC, PC/EL, PC/EC, or a string such as R=2 W=2 STRICT.',
    example: 'PC/EC',
  }),
  r: integerParameter(1, 15, 'R: replicas a read waits for.').optional(),
  w: integerParameter(1, 15, 'W: replicas a write waits for.').optional(),
  quorum: z
    .enum(['strict', 'sloppy'])
    .optional()
    .meta({ description: 'strict: only the key’s replicas count. sloppy: fallback nodes count too.' }),
  timeout: duration.optional().meta({ description: 'Request timeout, at most 30s.', example: '500ms' }),
  db: integerParameter(0, DATABASE_COUNT - 1, 'The database; defaults to 0.').optional(),
};

export interface Queries {
  readonly get: z.ZodType<GetQuery>;
  readonly put: z.ZodType<PutQuery>;
  readonly patch: z.ZodType<ConsistencyQuery>;
  readonly delete: z.ZodType<ConsistencyQuery>;
  readonly list: z.ZodType<ListQuery>;
  readonly batch: z.ZodType<ConsistencyQuery>;
  readonly transaction: z.ZodType<ConsistencyQuery>;
}

/** The query schema of each route. */
export const QUERIES: Queries = {
  get: z.strictObject({
    as: as.optional(),
    siblings: siblings.optional(),
    path: z.string().optional().meta({
      description: 'Return only the JSON at this JSON Pointer (RFC 6901).',
      example: '/stock/berlin',
    }),
    fields: z.string().min(1).optional().meta({
      description:
        'Return only these members of a JSON value, separated by commas. A slash leads into a member, and through an array into each element.',
      example: 'name,variants/price',
    }),
    ...consistency,
  }),
  put: z.strictObject({ ttl: ttlOrKeep.optional(), type: valueType.optional(), ...consistency }),
  patch: z.strictObject(consistency),
  delete: z.strictObject(consistency),
  list: z.strictObject({
    prefix: z.string().optional().meta({ description: 'Return only keys with this prefix.' }),
    prefixBase64: z
      .string()
      .optional()
      .meta({ description: 'The prefix as base64, for bytes that are not UTF-8.' }),
    limit: integerParameter(
      1,
      LIST_LIMIT_MAX,
      'Approximate page size. A page may contain fewer keys, none, or a few more.',
    ).optional(),
    cursor: z.string().max(64).optional().meta({ description: 'The cursor from the previous page.' }),
    ...consistency,
  }),
  batch: z.strictObject(consistency),
  transaction: z.strictObject(consistency),
};

const keyFields = {
  key: z.string().optional().meta({ description: 'The key as text.' }),
  keyBase64: z.string().optional().meta({ description: 'The key as base64, for bytes that are not UTF-8.' }),
};

const anyJson = z.unknown().meta({ description: 'Any JSON.' });
const dateTime = z.string().meta({ format: 'date-time', example: '2026-11-21T12:00:00.000Z' });

const valueFields = {
  value: anyJson.optional(),
  text: z.string().optional(),
  base64: z.string().optional().meta({ description: 'The bytes of a value that is not JSON.' }),
};

const context = z.string().meta({ description: 'The causal context, as in If-Match without its quotes.' });

const version = {
  ...valueFields,
  writtenAt: dateTime,
  expiresAt: dateTime.optional(),
};

const getOperation = z.strictObject({
  op: z.literal('get'),
  ...keyFields,
  as: as.optional(),
  siblings: siblings.optional(),
});
const conditionFields = {
  ifMatch: z.string().optional().meta({ description: 'Same as the If-Match header.' }),
  ifNoneMatch: z.literal('*').optional().meta({ description: 'Requires that the key does not exist.' }),
};
const putOperation = z.strictObject({
  op: z.literal('put'),
  ...keyFields,
  ...valueFields,
  type: valueType.optional(),
  ttl: ttl.optional(),
  ...conditionFields,
});
const deleteOperation = z.strictObject({
  op: z.literal('delete'),
  ...keyFields,
  ifMatch: conditionFields.ifMatch,
});
const readOperation = z.strictObject({ op: z.literal('get'), ...keyFields, as: as.optional() });
const incrementOperation = z.strictObject({
  op: z.literal('increment'),
  ...keyFields,
  by: z.int().optional().meta({ description: 'The increment; defaults to 1.' }),
  ...conditionFields,
});
const checkOperation = z
  .strictObject({ op: z.literal('check'), ...keyFields, ...valueFields, ...conditionFields })
  .meta({
    description:
      'A precondition without a write: the key must satisfy ifMatch or ifNoneMatch, or have this value.',
  });
const field = z.string().meta({ description: 'The name of a field.' });
const collectionOperations = [
  z
    .strictObject({ op: z.literal('set'), ...keyFields, field, ...valueFields })
    .meta({ description: 'Sets one field of a hash.' }),
  z
    .strictObject({ op: z.literal('unset'), ...keyFields, field })
    .meta({ description: 'Removes a field of a hash.' }),
  z
    .strictObject({ op: z.literal('push'), ...keyFields, ...valueFields })
    .meta({ description: 'Appends a value to a list, and returns the new length.' }),
  z
    .strictObject({ op: z.literal('shift'), ...keyFields, as: as.optional() })
    .meta({ description: 'Removes and returns the first element of a list.' }),
  z
    .strictObject({ op: z.literal('add'), ...keyFields, ...valueFields })
    .meta({ description: 'Adds a value to a set; returns 1 if it is new, otherwise 0.' }),
  z
    .strictObject({ op: z.literal('remove'), ...keyFields, ...valueFields })
    .meta({ description: 'Removes a value from a set; returns 1 if it was a member, otherwise 0.' }),
] as const;

const problem = z.object({
  type: z.string(),
  title: z.string(),
  status: z.int(),
  detail: z.string(),
  code: z.string().meta({ description: 'Stable name of the error; docs/reference/http.md lists them.' }),
  outcome: z.enum(['fail', 'unknown', 'none']).meta({
    description:
      'The effect on the data. fail: nothing was written and never will be. unknown: it may have been written, or may be later. none: the request was a read.',
  }),
  retryable: z.boolean().meta({ description: 'Retrying the request is safe and may succeed.' }),
  failed: z
    .array(z.object({ operation: z.int(), detail: z.string() }))
    .optional()
    .meta({ description: 'For a transaction: the operations that caused it to fail, by zero-based index.' }),
});

const operationStatus = z
  .int()
  .meta({ description: 'The status that the operation would have had as a separate request.' });

const batchAnswer = z.object({
  status: operationStatus,
  ...keyFields,
  etag: z.string().optional(),
  ...valueFields,
  writtenAt: dateTime.optional(),
  expiresAt: dateTime.optional(),
  siblings: z.array(z.object(version)).optional(),
  problem: problem.optional(),
});

const transactionAnswer = z.object({ status: operationStatus, ...keyFields, ...valueFields });

export interface Bodies {
  readonly problem: z.ZodType;
  readonly siblings: z.ZodType;
  readonly keys: z.ZodType;
  readonly batch: z.ZodType<Batch>;
  readonly batchAnswer: z.ZodType;
  readonly transaction: z.ZodType<Transaction>;
  readonly transactionAnswer: z.ZodType;
}

function operationsOf<T>(operation: z.ZodType<T>): z.ZodType<{ operations: T[] }> {
  return z.strictObject({ operations: z.array(operation).min(1).max(BATCH_OPERATIONS_MAX) });
}

function resultsOf(result: z.ZodType): z.ZodType {
  return z.object({
    results: z.array(result).meta({ description: 'One result per operation, in request order.' }),
  });
}

/** Schemas of request and response bodies. */
export const BODIES: Bodies = {
  problem,
  siblings: z.object({ ...keyFields, context, siblings: z.array(z.object(version)) }),
  keys: z.object({
    keys: z.array(z.object(keyFields)),
    cursor: z.string().nullable().meta({ description: 'The cursor of the next page; null after the last.' }),
  }),
  batch: operationsOf(z.discriminatedUnion('op', [getOperation, putOperation, deleteOperation])),
  batchAnswer: resultsOf(batchAnswer),
  transaction: operationsOf(
    z.discriminatedUnion('op', [
      readOperation,
      putOperation,
      deleteOperation,
      incrementOperation,
      checkOperation,
      ...collectionOperations,
    ]),
  ),
  transactionAnswer: resultsOf(transactionAnswer),
};

/** Returns the field names that an object schema allows. */
function namesOf(schema: z.ZodType): string {
  const { shape = {} } = schema as { readonly shape?: object };
  return Object.keys(shape).join(', ');
}

/** Validates and parses client input. @throws Problem `invalid`, listing up to eight errors */
export function validate<T>(schema: z.ZodType<T>, input: unknown, where: string): T {
  const result = schema.safeParse(input);
  if (result.success) return result.data;
  const errors = result.error.issues.slice(0, 8).map(({ code, path, message }) => {
    const field = path.map(String).join('.');
    // Truncate, because a field name from the client can be as long as the body.
    const text = (field === '' ? message : `${field}: ${message}`).slice(0, 200);
    return code === 'unrecognized_keys' && field === '' ? `${text}, expected ${namesOf(schema)}` : text;
  });
  throw notDone('invalid', `${where}: ${errors.join('; ')}`);
}

/** Like `validate`, for a query whose parameters are all optional. Most requests have none. */
export function validateQuery<T>(schema: z.ZodType<Partial<T>>, { query }: FastifyRequest): Partial<T> {
  return Object.keys(query as object).length === 0 ? {} : validate(schema, query, 'query');
}

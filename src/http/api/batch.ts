/**
 * `POST /v1/batch`: several key operations in one request, each with its own status.
 *
 * A batch is not atomic. Its operations run concurrently in no guaranteed order, some may fail while others
 * succeed, and two operations on the same key race.
 */

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { ByteString } from '../../base/bytes.ts';
import type { Log } from '../../ports/log.ts';
import type { Authenticator } from './authentication.ts';
import { etagOf, type Precondition, preconditionOf, UNCONDITIONAL } from './etag.ts';
import { keyOfJson, storedKey } from './key.ts';
import {
  deleteKey,
  isIdempotent,
  putValue,
  type ResolvedRequestOptions,
  readVersions,
} from './operations.ts';
import {
  bytesOfOperation,
  operationsBytesMax,
  type ParsedOperations,
  parseOperations,
} from './operations-body.ts';
import { PROBLEM_KINDS, Problem, problemBody, problemOf, withRequestOutcome } from './problem.ts';
import { expireAtOf, optionsOf } from './request-options.ts';
import { type BatchOperation, BODIES, type ConsistencyQuery, QUERIES, validate } from './schemas.ts';
import type { UserNode } from './user-node.ts';
import { type Fields, keyFields, objectText, siblingsText, valueFields } from './value-json.ts';
import { type KeyWrite, writeOnce } from './write-once.ts';

/** Limit on the concurrent operations of one batch. */
const concurrencyMax = 16;
/** Limit on the response size in bytes. Reads that would exceed it fail. */
const responseBytesMax = 32 * 1024 * 1024;
export function addBatchRoute(app: FastifyInstance, authenticator: Authenticator, log: Log): void {
  app.post('/batch', { bodyLimit: operationsBytesMax(authenticator.pairBytesMax) }, (request, reply) =>
    run(authenticator.nodeFor(request), log, request, reply),
  );
}

/** The result of a read whose value does not fit in the response. */
const tooLarge = failure(
  new Problem(
    'answer-too-large',
    'the response to this batch has reached its size limit; read this key in another request',
  ),
  true,
);

async function run(
  node: UserNode,
  log: Log,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const query = validate(QUERIES.batch, request.query, 'query');
  const { operations, values } = parseOperations(node, request, BODIES.batch, 'batch');
  const once = node.onceFor(request);
  const results: string[] = new Array(operations.length).fill('');
  let next = 0;
  let size = 0;
  const worker = async (): Promise<void> => {
    while (next < operations.length && !reply.raw.destroyed) {
      const index = next++;
      const operation = operations[index]!;
      const write: WriteOnce | undefined =
        once && ((keyWrite, options) => writeOnce(once, index, keyWrite, options));
      let result = await resultOf(node, log, operation, values, query, write);
      if (operation.op === 'get' && size + result.length > responseBytesMax) result = tooLarge;
      size += result.length;
      results[index] = result;
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrencyMax, operations.length) }, worker));
  return reply.type('application/json').send(`{"results":[${results.join(',')}]}`);
}

type OperationValues = ParsedOperations<BatchOperation>['values'];

/** Performs one operation of a batch that has an `Idempotency-Key`. */
type WriteOnce = (write: KeyWrite, options: ResolvedRequestOptions) => Promise<void>;

async function resultOf(
  node: UserNode,
  log: Log,
  operation: BatchOperation,
  values: OperationValues,
  query: ConsistencyQuery,
  once: WriteOnce | undefined,
): Promise<string> {
  let idempotent = false;
  try {
    const key = storedKey(keyOfJson(operation), query.db);
    const options = optionsOf(node, key, query);
    const condition = operation.op === 'get' ? UNCONDITIONAL : preconditionOf(operation);
    idempotent = operation.op === 'get' || once !== undefined || isIdempotent(condition, options);
    return await execute(node, key, operation, values, condition, options, once);
  } catch (error) {
    const problem = problemOf(error) ?? internalError(log, error);
    // No write of the batch has run, so it fails as a whole.
    if (problem.code === 'idempotency-key-reused') throw problem;
    return failure(withRequestOutcome(problem, operation.op === 'get'), idempotent);
  }
}

function internalError(log: Log, error: unknown): Problem {
  log.write('error', 'http-batch-failed', { error: error instanceof Error ? error.stack : String(error) });
  return new Problem('internal', 'internal server error; see the log of the node', 'unknown');
}

function failure(problem: Problem, idempotent: boolean): string {
  const body = problemBody(problem, idempotent);
  return objectText([
    ['status', String(PROBLEM_KINDS[problem.code].status)],
    ['problem', JSON.stringify(body)],
  ]);
}

async function execute(
  node: UserNode,
  key: ByteString,
  operation: BatchOperation,
  values: OperationValues,
  condition: Precondition,
  options: ResolvedRequestOptions,
  once: WriteOnce | undefined,
): Promise<string> {
  if (operation.op === 'get') return get(node, key, operation, options);
  if (operation.op === 'delete') {
    if (once !== undefined) await once({ key, value: undefined, condition }, options);
    else await deleteKey(node, key, condition, options);
    return objectText([['status', '204']]);
  }
  const { ttl } = operation;
  const expireAt = expireAtOf(node, ttl);
  const value = bytesOfOperation(node, operation, values);
  if (once !== undefined) await once({ key, value, ttl, condition }, options);
  else await putValue(node, key, value, expireAt, condition, options);
  return objectText([['status', condition.kind === 'absent' ? '201' : '204']]);
}

async function get(
  node: UserNode,
  key: ByteString,
  { as, siblings }: Extract<BatchOperation, { op: 'get' }>,
  options: ResolvedRequestOptions,
): Promise<string> {
  const read = await readVersions(node, key, options);
  const [newest] = read.versions;
  if (newest === undefined) throw new Problem('not-found', 'there is no such key');
  const keyAndEtag: Fields = [...keyFields(key), ['etag', JSON.stringify(etagOf(read))]];
  if (read.versions.length > 1 && siblings !== 'newest') {
    return objectText([['status', '300'], ...keyAndEtag, ['siblings', siblingsText(read.versions, as)]]);
  }
  return objectText([['status', '200'], ...keyAndEtag, ...valueFields(newest, as)]);
}

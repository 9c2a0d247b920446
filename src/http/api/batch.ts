/**
 * `POST /v1/batch`: several key operations in one request, each with its own status.
 *
 * A batch is not atomic. Its operations run concurrently in no guaranteed order, some may fail while others
 * succeed, and two operations on the same key race.
 */

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { ByteString } from '../../base/bytes.ts';
import type { Versions } from '../../node/api/api.ts';
import type { Log } from '../../ports/log.ts';
import type { Authenticator } from './authentication.ts';
import { etagOf, type Precondition, preconditionOf, UNCONDITIONAL } from './etag.ts';
import { keyOfJson, storedKey } from './key.ts';
import { JSON_TEXT_TYPE } from './media.ts';
import { deleteKey, isIdempotent, type ResolvedRequestOptions, readVersions } from './operations.ts';
import {
  bytesOfOperation,
  operationsBytesMax,
  type ParsedOperations,
  parseOperations,
} from './operations-body.ts';
import { PROBLEM_KINDS, Problem, problemBody, problemOf, withRequestOutcome } from './problem.ts';
import { put, putStepOf } from './put.ts';
import { type RequestBudget, responsesFullProblem } from './request-budget.ts';
import { optionsOf } from './request-options.ts';
import { PER_OPERATION } from './route-access.ts';
import { type BatchOperation, BODIES, type ConsistencyQuery, QUERIES, validateQuery } from './schemas.ts';
import type { TransactSteps, UserNode } from './user-node.ts';
import { keyField, siblingsText, valueFields } from './value-json.ts';
import { writeBySteps } from './write-steps.ts';

/** Limit on the concurrent operations of one batch. */
const concurrencyMax = 16;
/** Limit on the response size in bytes. Reads that would exceed it fail. */
const responseBytesMax = 32 * 1024 * 1024;
/** A longer result is kept as bytes, outside the heap. */
const resultCharsMax = 4096;

export function addBatchRoute(
  app: FastifyInstance,
  authenticator: Authenticator,
  log: Log,
  budget: RequestBudget,
): void {
  app.post(
    '/batch',
    { ...PER_OPERATION, bodyLimit: operationsBytesMax(authenticator.pairBytesMax) },
    (request, reply) => run(authenticator.nodeFor(request), log, budget, request, reply),
  );
}

function tooLargeProblem(): Problem {
  return new Problem(
    'answer-too-large',
    'the response to this batch has reached its size limit; read this key in another request',
  );
}

/** The room for the results of reads. Both methods throw a `Problem` if there is none. */
interface ResponseRoom {
  checkRoom(bytes: number): void;
  /** Counts a result, and returns it. */
  take(text: string): string;
}

async function run(
  node: UserNode,
  log: Log,
  budget: RequestBudget,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<void> {
  const query = validateQuery(QUERIES.batch, request);
  const { operations, values } = parseOperations(node, request, BODIES.batch, 'batch');
  const once = node.onceFor(request);
  const results: (string | Buffer)[] = new Array(operations.length).fill('');
  let next = 0;
  let size = 0;
  const checkRoom = (bytes: number): void => {
    if (size + bytes > responseBytesMax) throw tooLargeProblem();
    if (!budget.tryHold(request, size + bytes)) throw responsesFullProblem();
  };
  const take = (text: string): string => {
    checkRoom(text.length);
    size += text.length;
    return text;
  };
  const room = { checkRoom, take };
  const worker = async (): Promise<void> => {
    while (next < operations.length && !reply.raw.destroyed) {
      const index = next++;
      const operation = operations[index]!;
      const result = await resultOf(node, log, operation, values, query, once?.(index), room);
      const text = index === 0 ? result : `,${result}`;
      results[index] = text.length > resultCharsMax ? Buffer.from(text) : text;
    }
  };
  const workers: Promise<void>[] = [];
  for (let left = Math.min(concurrencyMax, operations.length); left > 0; left--) workers.push(worker());
  await Promise.all(workers);
  reply.type(JSON_TEXT_TYPE).send(joined(['{"results":[', ...results.splice(0), ']}']));
}

function joined(parts: readonly (string | Buffer)[]): string | Buffer {
  if (parts.every((part) => typeof part === 'string')) return parts.join('');
  return Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part)));
}

type OperationValues = ParsedOperations<BatchOperation>['values'];

async function resultOf(
  node: UserNode,
  log: Log,
  operation: BatchOperation,
  values: OperationValues,
  query: ConsistencyQuery,
  once: TransactSteps | undefined,
  room: ResponseRoom,
): Promise<string> {
  let idempotent = false;
  try {
    const key = storedKey(keyOfJson(operation), query.db);
    const options = optionsOf(node, key, query);
    const condition = operation.op === 'get' ? UNCONDITIONAL : preconditionOf(operation);
    idempotent = operation.op === 'get' || once !== undefined || isIdempotent(condition, options);
    if (operation.op === 'get')
      return readResult(key, operation, await readVersions(node, key, options), room);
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
  return JSON.stringify({
    status: PROBLEM_KINDS[problem.code].status,
    problem: problemBody(problem, idempotent),
  });
}

async function execute(
  node: UserNode,
  key: ByteString,
  operation: Exclude<BatchOperation, { op: 'get' }>,
  values: OperationValues,
  condition: Precondition,
  options: ResolvedRequestOptions,
  once: TransactSteps | undefined,
): Promise<string> {
  if (operation.op === 'delete') {
    if (once !== undefined) await writeBySteps(once, { key, value: undefined, condition }, options);
    else await deleteKey(node, key, condition, options);
    return '{"status":204}';
  }
  const value = bytesOfOperation(node, operation, values);
  const step = putStepOf(operation.type, operation.value !== undefined);
  await put(node, { key, value, step, ttl: operation.ttl, condition }, options, once);
  return condition.kind === 'absent' ? '{"status":201}' : '{"status":204}';
}

function readResult(
  key: ByteString,
  { as, siblings }: Extract<BatchOperation, { op: 'get' }>,
  read: Versions,
  room: ResponseRoom,
): string {
  const { versions } = read;
  const newest = versions[0];
  if (newest === undefined) throw new Problem('not-found', 'there is no such key');
  // Formatting a value takes several times its memory.
  room.checkRoom(newest.value.length);
  const keyAndEtag = `${keyField(key)},"etag":${JSON.stringify(etagOf(read))}`;
  return room.take(
    versions.length > 1 && siblings !== 'newest'
      ? `{"status":300,${keyAndEtag},"siblings":${siblingsText(versions, as)}}`
      : `{"status":200,${keyAndEtag},${valueFields(newest, as)}}`,
  );
}

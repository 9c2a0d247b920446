/**
 * `POST /v1/transactions`: executes operations atomically. If any precondition fails,
 * nothing is written.
 *
 * All preconditions are evaluated first, against the state before the transaction. Each operation becomes one
 * or more steps of a transaction that their leader or coordinator runs
 * (`src/commands/transactions/conditional.ts`).
 */

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { BYTES_EMPTY, type ByteString, bytesOf } from '../../base/bytes.ts';
import { packArguments } from '../../base/packed-arguments.ts';
import { decodePatchFailure } from '../../commands/objects/patch-step.ts';
import type { Step, StepName, StepResult } from '../../commands/transactions/conditional.ts';
import type { Authenticator } from './authentication.ts';
import { type Precondition, preconditionOf } from './etag.ts';
import { bytesOfText, keyOfJson, storedKey } from './key.ts';
import { JSON_TEXT_TYPE } from './media.ts';
import { NO_USABLE_ETAG } from './operations.ts';
import {
  bytesOfOperation,
  operationsBytesMax,
  type ParsedOperations,
  parseOperations,
} from './operations-body.ts';
import { type FailedOperation, notWritten, Problem } from './problem.ts';
import { putStepOf } from './put.ts';
import { sharedOptionsOf, ttlMsOf } from './request-options.ts';
import { PER_OPERATION } from './route-access.ts';
import { BODIES, QUERIES, type TransactionOperation, validateQuery } from './schemas.ts';
import type { UserNode } from './user-node.ts';
import { keyField, orDefault, valueField } from './value-json.ts';
import { HOLDS_DOCUMENT } from './write-errors.ts';
import { conditionSteps } from './write-steps.ts';

/** Relative to `/v1`. */
export const TRANSACTIONS_ROUTE = '/transactions';

export function addTransactionRoute(app: FastifyInstance, authenticator: Authenticator): void {
  app.post(
    TRANSACTIONS_ROUTE,
    { ...PER_OPERATION, bodyLimit: operationsBytesMax(authenticator.pairBytesMax) },
    (request, reply) => run(authenticator.nodeFor(request), request, reply),
  );
}

/** A step, with the index of the operation that it belongs to. */
interface OperationStep extends Step {
  readonly operation: number;
}

async function run(node: UserNode, request: FastifyRequest, reply: FastifyReply): Promise<void> {
  const query = validateQuery(QUERIES.transaction, request);
  const { operations, values } = parseOperations(node, request, BODIES.transaction, 'transaction');
  const steps: OperationStep[] = [];
  /** An operation's result is that of its last step other than PEXPIRE. The earlier steps are preconditions. */
  const resultSteps: number[] = [];
  for (let at = 0; at < operations.length; at++) {
    for (const { key, name, argument } of stepsOf(node, operations[at]!, values, at, query.db)) {
      if (name !== 'PEXPIRE') resultSteps[at] = steps.length;
      steps.push({ key, name, argument, operation: at });
    }
  }
  const isRead = operations.every(({ op }) => op === 'get' || op === 'check');
  if (isRead) request.isIdempotent = true;
  const once = isRead ? undefined : node.onceFor(request);
  const options = sharedOptionsOf(
    node,
    steps.map(({ key }) => key),
    query,
  );
  const { failed, results } = await (once?.(0) ?? node.transact)(steps, options);
  if (failed.length > 0 && results.length > 0) throw problemOfDocument(steps[failed[0]!]!, results);
  if (failed.length > 0) throw problemOfSteps(failed.map((stepIndex) => steps[stepIndex]!));
  const resultTexts = operations.map((operation, at) => formatResult(operation, results[resultSteps[at]!]!));
  reply.type(JSON_TEXT_TYPE).send(`{"results":[${resultTexts.join(',')}]}`);
}

const elementCommands = { push: 'RPUSH', add: 'SADD', remove: 'SREM' } as const;

/** @throws Problem */
function stepsOf(
  node: UserNode,
  operation: TransactionOperation,
  values: ParsedOperations<TransactionOperation>['values'],
  at: number,
  db: number | undefined,
): readonly Step[] {
  const key = storedKey(keyOfJson(operation), db);
  const step = (name: StepName, argument: Uint8Array = BYTES_EMPTY): Step => ({ key, name, argument });
  const command = (...words: readonly Uint8Array[]): readonly Step[] => [
    step('COMMAND', packArguments(words)),
  ];
  switch (operation.op) {
    case 'get':
      return [step('GET')];
    case 'set':
      return command(
        bytesOf('HSET'),
        bytesOfText(operation.field, 'field'),
        bytesOfOperation(node, operation, values),
      );
    case 'unset':
      return command(bytesOf('HDEL'), bytesOfText(operation.field, 'field'));
    case 'shift':
      return command(bytesOf('LPOP'));
    case 'push':
    case 'add':
    case 'remove':
      return command(bytesOf(elementCommands[operation.op]), bytesOfOperation(node, operation, values));
  }
  const preconditions = preconditionSteps(key, preconditionOf(operation), at);
  switch (operation.op) {
    case 'put': {
      const { ttl } = operation;
      const expiry = ttl === undefined ? [] : [step('PEXPIRE', bytesOf(String(ttlMsOf(ttl))))];
      const name = putStepOf(operation.type, operation.value !== undefined);
      return [...preconditions, step(name, bytesOfOperation(node, operation, values)), ...expiry];
    }
    case 'delete':
      return [...preconditions, step('DEL')];
    case 'increment':
      return [...preconditions, step('INCRBY', bytesOf(String(operation.by ?? 1)))];
    case 'check': {
      const { value, text, base64 } = operation;
      const hasValue = [value, text, base64].some((each) => each !== undefined);
      if (preconditions.length > 0 && !hasValue) return preconditions;
      return [...preconditions, step('VALUE', bytesOfOperation(node, operation, values))];
    }
  }
}

/**
 * Returns the steps that check a precondition. @throws Problem if the ETags cannot be used in a transaction
 */
function preconditionSteps(key: ByteString, condition: Precondition, at: number): readonly Step[] {
  if (condition.kind === 'seen' && condition.contexts.length === 0)
    throw transactionFailed([{ operation: at, detail: NO_USABLE_ETAG }]);
  if (condition.kind === 'seen' && condition.contexts.length > 1)
    throw notWritten('invalid', `operation ${at}: ifMatch in a transaction takes one ETag, not several`);
  return conditionSteps(key, condition);
}

const details: Readonly<Partial<Record<StepName, string>>> = {
  EXISTS: 'the key does not exist',
  ABSENT: 'the key already exists',
  VERSION: 'the key changed since it was read',
  VALUE: 'the key has a different value',
  INCRBY: 'the value is not an integer, or the sum overflows 64 bits',
  GET: 'the key holds another type',
  SET: HOLDS_DOCUMENT,
  COMMAND: 'the key holds another type, or an earlier operation puts or deletes it',
};

function transactionFailed(
  failed: readonly FailedOperation[],
  code: 'precondition-failed' | 'wrong-type' = 'precondition-failed',
): Problem {
  const words = failed.map(({ operation, detail }) => `operation ${operation}: ${detail}`).join('; ');
  return new Problem(code, `${words}; nothing was written`, 'fail', {}, failed);
}

function problemOfDocument({ operation }: OperationStep, results: readonly StepResult[]): Problem {
  const { code, message } = decodePatchFailure(results);
  return new Problem(code, `operation ${operation}: ${message}`, 'fail', {}, [
    { operation, detail: message },
  ]);
}

function problemOfSteps(failed: readonly OperationStep[]): Problem {
  // If several steps of one operation failed, report only the first.
  const firsts = failed.filter(({ operation }, at) => failed[at - 1]?.operation !== operation);
  const isTypeError = failed.some(({ name }) => ['INCRBY', 'GET', 'SET', 'COMMAND'].includes(name));
  return transactionFailed(
    firsts.map(({ operation, name }) => ({ operation, detail: details[name]! })),
    isTypeError ? 'wrong-type' : 'precondition-failed',
  );
}

/** Serializes an operation's result, with the status that it would have had as a separate request. */
function formatResult(operation: TransactionOperation, result: StepResult): string {
  switch (operation.op) {
    case 'get':
    case 'shift':
      if (!(result instanceof Uint8Array)) return '{"status":404}';
      // The transaction has already committed, so a representation that does not fit must not fail it.
      return `{"status":200,${keyField(keyOfJson(operation))},${orDefault(operation.as, (as) => valueField(result, as))}}`;
    case 'increment':
    case 'push':
    case 'add':
    case 'remove':
      return `{"status":200,"value":${result}}`;
    case 'put':
      return operation.ifNoneMatch === undefined ? '{"status":204}' : '{"status":201}';
    default:
      return '{"status":204}';
  }
}

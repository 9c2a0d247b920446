/**
 * Writes the value of a PUT, or of a `put` in a batch or transaction, with the right type.
 *
 * | `type`     | Value    | The key then holds                                    | Step       |
 * |------------|----------|-------------------------------------------------------|------------|
 * | omitted    | JSON     | a document if it held one, and otherwise a string     | `SETJSON`  |
 * | omitted    | not JSON | a string                                              | `SET`      |
 * | `string`   | any      | a string                                              | `SET`      |
 * | `document` | JSON     | a document; the write fails if it holds another type  | `DOCUMENT` |
 *
 * A `SET` needs no transaction. The others depend on the stored type, so the key's leader decides.
 */

import type { ByteString } from '../../base/bytes.ts';
import { isLinearizablePolicy, isSiblingsPolicy } from '../../policy/policy.ts';
import type { Precondition } from './etag.ts';
import { contextOf, putKeepingExpiry, putValue, type ResolvedRequestOptions } from './operations.ts';
import { notWritten } from './problem.ts';
import { expireAtOf } from './request-options.ts';
import type { ValueType } from './schemas.ts';
import type { TransactSteps, UserNode } from './user-node.ts';
import { type PutStep, writeBySteps } from './write-steps.ts';

export interface Put {
  readonly key: ByteString;
  readonly value: Uint8Array;
  readonly step: PutStep;
  /** A duration, or `keep`. */
  readonly ttl: string | undefined;
  readonly condition: Precondition;
}

/** @param isJson the request has declared the value as JSON @throws Problem `invalid` */
export function putStepOf(type: ValueType | undefined, isJson: boolean): PutStep {
  if (type !== 'document') return isJson && type === undefined ? 'SETJSON' : 'SET';
  if (isJson) return 'DOCUMENT';
  throw notWritten(
    'invalid',
    'a document needs JSON: send Content-Type: application/json, or the field value in an operation',
  );
}

/**
 * Returns true if the write must be a transaction. A transaction would cost a write under a weaker policy its availability, and
 * would ignore a causal context. Such a write therefore first reads whether the key holds a document. If a document is created
 * in between, the later of the two writes wins, as always under that policy.
 */
function needsTransaction(
  node: UserNode,
  { key, step, condition }: Put,
  options: ResolvedRequestOptions,
): boolean | Promise<boolean> {
  if (step !== 'SETJSON') return step === 'DOCUMENT';
  if (isSiblingsPolicy(options.policy)) return false;
  const isOrdered = isLinearizablePolicy(options.policy, node.info.replicas) && options.context === undefined;
  return isOrdered || condition.kind !== 'any' || node.holdsDocument(key, options);
}

/**
 * @param once given if the request has an `Idempotency-Key`
 * @throws Problem; CodedError
 */
export async function put(
  node: UserNode,
  write: Put,
  options: ResolvedRequestOptions,
  once: TransactSteps | undefined,
): Promise<void> {
  const { key, value, ttl, condition } = write;
  if (ttl === 'keep' && condition.kind === 'absent')
    throw notWritten('invalid', 'ttl=keep needs an existing key');
  if (once !== undefined) {
    if (ttl === 'keep') throw notWritten('invalid', 'ttl=keep takes no Idempotency-Key: use If-Match');
    return writeBySteps(once, write, options);
  }
  if (await needsTransaction(node, write, options)) {
    const single =
      condition.kind === 'seen'
        ? { ...condition, contexts: [await contextOf(node, key, condition, options)] }
        : condition;
    return writeBySteps(node.transact, { ...write, condition: single }, options);
  }
  if (ttl === 'keep') return putKeepingExpiry(node, key, value, condition, options);
  return putValue(node, key, value, expireAtOf(node, ttl), condition, options);
}

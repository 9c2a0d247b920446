/**
 * The `Idempotency-Key` header (draft-ietf-httpapi-idempotency-key-header): the writes of a request run at most
 * once, whichever nodes receive its attempts.
 *
 * Each write is a conditional transaction with an idempotency record in its own slot (`src/commands/once/idempotency-records.ts`). A
 * different request with the same key may write other slots, so the key is first *claimed* for the request's
 * fingerprint, in a slot that depends only on the user and the key.
 */

import { createHash } from 'node:crypto';
import type { FastifyRequest } from 'fastify';
import { BYTES_EMPTY, type ByteString, equalBytes } from '../../base/bytes.ts';
import {
  claimKeyFor,
  encodeRecord,
  recordKeyFor,
  supportsRequestIds,
  UNTIMED,
} from '../../commands/once/idempotency-records.ts';
import { CLAIM_TRANSACTION, transactOnce } from '../../commands/once/transactions.ts';
import type { Step, TransactResult } from '../../commands/transactions/conditional.ts';
import { type NodeApi, type RequestOptions, UpdateError } from '../../node/api/api.ts';
import { isLinearizablePolicy, type Policy, policyFor } from '../../policy/policy.ts';
import { ErrorReply } from '../../resp/value.ts';
import { notDone, notWritten, Problem } from './problem.ts';

const idempotencyKeyLengthMax = 255;

/** A string of RFC 8941, section 3.3.3. */
const quotedPattern = /^"((?:[ !#-[\]-~]|\\["\\])*)"$/;
/** Many clients omit the quotes. A comma would join two header lines. */
const barePattern = /^[!#-+\--~]+$/;

/** The headers that change the meaning of a write. */
const meaningfulHeaders = ['if-match', 'if-none-match', 'dure-ttl', 'dure-context', 'content-type'];

/** Returns the request's idempotency key, if it has one. @throws Problem `invalid` */
export function idempotencyKeyOf({ headers }: FastifyRequest): string | undefined {
  const header = headers['idempotency-key']?.toString();
  if (header === undefined) return undefined;
  const key = barePattern.test(header) ? header : quotedPattern.exec(header)?.[1]?.replace(/\\(.)/g, '$1');
  if (key !== undefined && key.length > 0 && key.length <= idempotencyKeyLengthMax) return key;
  const expected = `one string of 1 to ${idempotencyKeyLengthMax} printable ASCII characters`;
  throw notDone('invalid', `Idempotency-Key must be ${expected}`);
}

/** Returns 128 bits of the SHA-256 of a list of values and a body. */
function digestOf(values: readonly unknown[], body: Uint8Array = BYTES_EMPTY): Buffer {
  return createHash('sha256').update(JSON.stringify(values)).update(body).digest().subarray(0, 16);
}

/** The writes of one request that has an idempotency key. The caller authorizes them. */
export class IdempotentRequest {
  readonly #node: NodeApi;
  /** Identifies the user and the key. */
  readonly #name: ByteString;
  readonly #fingerprint: Uint8Array;
  #claimed: Promise<void> | undefined;

  constructor(
    node: NodeApi,
    user: ByteString,
    key: string,
    { method, originalUrl, headers, body }: FastifyRequest,
  ) {
    this.#node = node;
    this.#name = digestOf([user, key]).toString('base64url');
    const values = [method, originalUrl, ...meaningfulHeaders.map((name) => headers[name] ?? null)];
    this.#fingerprint = digestOf(values, body as Uint8Array | undefined);
  }

  /**
   * Executes a transaction, or returns its recorded result.
   * @param index distinguishes the transactions of the request
   * @throws Problem; CodedError
   */
  async transact(index: number, steps: readonly Step[], options: RequestOptions): Promise<TransactResult> {
    const node = this.#node;
    const policyOf = (key: ByteString): Policy => {
      const own = node.policyOf(key);
      return options.policy === undefined || options.policy === own ? own : { ...own, ...options.policy };
    };
    if (!steps.every(({ key }) => supportsRequestIds(policyOf(key), node.table))) {
      const detail = 'Idempotency-Key needs a last-write-wins policy whose W is a majority';
      throw notWritten('invalid', detail);
    }
    const { key } = steps[0]!;
    const policy = policyOf(key);
    this.#claimed ??= this.#claim(isLinearizablePolicy(policy, node.replicas), options);
    await this.#claimed;
    // The fingerprint is part of the name, so a request never receives another's result, even if the claim is lost.
    const name = digestOf([this.#name, index], this.#fingerprint).toString('base64url');
    // The name begins with a letter, unlike the names of `DURE.ONCE`.
    const record = { key: recordKeyFor(node, key, policy, `w${name}`), time: UNTIMED, isPoll: false };
    return new Promise((resolve, reject) => {
      // Any attempt may be a retry, so none runs without a majority.
      transactOnce(node, record, steps, { ...options, needsMajority: true }, (error, result) => {
        if (error === undefined) resolve(result!);
        else reject(error instanceof ErrorReply ? problemOfRecord(error) : error);
      });
    });
  }

  /**
   * Claims the key with the guarantee of the request's first write. With sites, a linearizable claim holds in all of them,
   * and the claim of an available write needs no other site, like the write itself.
   * @throws Problem `idempotency-key-reused` if the key was claimed for a different request
   */
  #claim(isLinearizable: boolean, { timeoutMs }: RequestOptions): Promise<void> {
    const { table, replicas } = this.#node;
    const policy = policyFor(isLinearizable ? 'PC/EC' : 'PA/EC', replicas);
    const record = { key: claimKeyFor(table, isLinearizable, this.#name), time: UNTIMED, isPoll: false };
    const args = [encodeRecord(record), this.#fingerprint];
    const options = { policy, needsMajority: true, ...(timeoutMs === undefined ? {} : { timeoutMs }) };
    return new Promise((resolve, reject) => {
      this.#node.update(record.key, CLAIM_TRANSACTION, args, options, (error, reply) => {
        if (error !== undefined) {
          reject(
            new Problem(error.code, `the idempotency key could not be checked: ${error.message}`, 'fail'),
          );
        } else if (reply instanceof UpdateError) reject(new Problem('invalid', reply.message, 'fail'));
        else if (equalBytes(reply as Uint8Array, this.#fingerprint)) resolve();
        else {
          const detail = 'this Idempotency-Key was used for a different request';
          reject(notWritten('idempotency-key-reused', detail));
        }
      });
    });
  }
}

function problemOfRecord({ code, message }: ErrorReply): Problem {
  return code === 'UNKNOWN'
    ? new Problem('answer-too-large', message, 'unknown')
    : new Problem('invalid', message, 'fail');
}

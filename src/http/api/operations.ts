/**
 * Promise-based read, write and delete of a key, shared by single-key requests and batches.
 *
 * A write with an ETag depends on the policy. Under `siblings` the context determines which siblings the
 * write replaces. Unseen siblings remain, so a stale context does not fail the write. Under `last-write-wins`
 * it is a compare-and-set at the key's leader or coordinator, with the same guarantees as any read-modify-write
 * (docs/concepts/guarantees.md).
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { WriteCondition } from '../../commands/execution/write-if.ts';
import type { RequestOptions, Versions } from '../../node/api/api.ts';
import { ConnectionOrder } from '../../node/api/connection-order.ts';
import { isSiblingsPolicy, type Policy } from '../../policy/policy.ts';
import { decodeContext } from '../../rows/causal-context.ts';
import { rowKeyOf } from '../../rows/key.ts';
import { BODY_TOMBSTONE, KIND_STRING, type RowBody } from '../../rows/row.ts';
import { promised } from '../promised.ts';
import type { Precondition } from './etag.ts';
import { notDone, notWritten, type Problem } from './problem.ts';
import type { UserNode } from './user-node.ts';
import { toHttpError } from './write-errors.ts';

/** Request options with the effective policy. */
export type ResolvedRequestOptions = RequestOptions & { readonly policy: Policy };

/** Reads a key's versions. A collection is returned as one JSON value. */
export function readVersions(
  node: UserNode,
  key: ByteString,
  options: ResolvedRequestOptions,
): Promise<Versions> {
  return promised((done) => node.readAsJson(key, options, done));
}

/**
 * The node sends an iteration's small writes to their leader together, but only those that name an order and no policy
 * (`src/node/logged/origin/shared-writes.ts`). HTTP requests are not ordered, so each write has an order of its own. A sloppy
 * policy stays named, because `isIdempotent` has relied on it.
 */
function write(
  node: UserNode,
  key: ByteString,
  body: RowBody,
  options: ResolvedRequestOptions,
): Promise<void> {
  const { policy, timeoutMs, context } = options;
  const isPlain =
    policy.strict && timeoutMs === undefined && context === undefined && policy === node.info.policyOf(key);
  const sent = isPlain ? { order: new ConnectionOrder() } : options;
  return promised((done) => node.write(key, body, sent, (error) => done(error)));
}

/** Like `promised`, with the errors of `toHttpError`. */
function requested<T>(start: (done: (error?: CodedError, result?: T) => void) => void): Promise<T> {
  return promised((done) => start((error, result) => done(error && toHttpError(error), result)));
}

/**
 * Returns true if the write can safely be applied twice. A repeated conditional write would fail on its own
 * first attempt, and under `siblings` it would add a second sibling. Any write could overwrite a later one of another client,
 * which only a sloppy quorum permits.
 */
export function isIdempotent(condition: Precondition, options: ResolvedRequestOptions): boolean {
  return condition.kind === 'any' && !isSiblingsPolicy(options.policy) && !options.policy.strict;
}

const failures = {
  absent: 'the key already exists',
  present: 'the key does not exist',
  seen: 'the key changed since it was read',
} as const;

export function preconditionFailed(kind: Exclude<Precondition['kind'], 'any'>): Problem {
  return notWritten('precondition-failed', failures[kind]);
}

export const NO_USABLE_ETAG: string =
  'If-Match has no ETag of this key: weak ETags (W/"…", which compressing proxies produce) never match; send the Dure-Context of the response instead';

/** Returns true if the context is intact and belongs to this key. */
function belongsToKey(key: ByteString, context: Uint8Array): boolean {
  try {
    decodeContext(rowKeyOf(key), context, Number.POSITIVE_INFINITY);
    return true;
  } catch {
    return false;
  }
}

/**
 * Returns the context for a conditional write. Compare-and-set takes one context, so if the request lists
 * several, this reads the key to find the current one.
 * @throws Problem `precondition-failed` if none matches
 */
export async function contextOf(
  node: UserNode,
  key: ByteString,
  { contexts, alive }: Extract<Precondition, { kind: 'seen' }>,
  options: ResolvedRequestOptions,
): Promise<Uint8Array> {
  // A bare context is not filtered, so that the node reports what is wrong with a miscopied one.
  const [first, ...others] = alive ? contexts.filter((each) => belongsToKey(key, each)) : contexts;
  if (first === undefined) throw notWritten('precondition-failed', NO_USABLE_ETAG);
  if (others.length === 0) return first;
  if (isSiblingsPolicy(options.policy)) {
    const detail =
      'under a siblings policy If-Match is the causal context of the write: expected one ETag, not several';
    throw notWritten('invalid', detail);
  }
  const { context } = await readVersions(node, key, options);
  const found = [first, ...others].find((each) => Buffer.compare(each, context) === 0);
  if (found === undefined) throw preconditionFailed('seen');
  return found;
}

/** @throws Problem `precondition-failed`; CodedError */
function writeUnder(
  node: UserNode,
  key: ByteString,
  body: RowBody,
  condition: Precondition,
  options: ResolvedRequestOptions,
): Promise<void> {
  return condition.kind === 'any'
    ? write(node, key, body, options)
    : writeConditionally(node, key, body, condition, options);
}

async function writeConditionally(
  node: UserNode,
  key: ByteString,
  body: RowBody,
  condition: Exclude<Precondition, { kind: 'any' }>,
  options: ResolvedRequestOptions,
): Promise<void> {
  let required: WriteCondition;
  if (condition.kind === 'seen') {
    const context = await contextOf(node, key, condition, options);
    if (isSiblingsPolicy(options.policy)) return write(node, key, body, { ...options, context });
    required = { context, isAlive: condition.alive };
  } else required = condition.kind;
  const isApplied = await requested<boolean>((done) => node.writeIf(key, body, required, options, done));
  if (!isApplied) throw preconditionFailed(condition.kind);
}

/** Writes a value. @throws Problem `precondition-failed`; CodedError */
export function putValue(
  node: UserNode,
  key: ByteString,
  value: Uint8Array,
  expireAt: number,
  condition: Precondition,
  options: ResolvedRequestOptions,
): Promise<void> {
  return writeUnder(node, key, { kind: KIND_STRING, value, expireAt }, condition, options);
}

/**
 * Replaces the value of an existing key, and keeps its expiry or its lack of one. Under `siblings` that is the expiry of
 * the newest version.
 * @throws Problem `precondition-failed`; CodedError
 */
export async function putKeepingExpiry(
  node: UserNode,
  key: ByteString,
  value: Uint8Array,
  condition: Precondition,
  options: ResolvedRequestOptions,
): Promise<void> {
  if (isSiblingsPolicy(options.policy)) {
    const [newest] = (await readVersions(node, key, options)).versions;
    if (newest === undefined) throw preconditionFailed('present');
    const policy = { ...options.policy, ttlMs: 0 };
    return putValue(node, key, value, newest.expireAt, condition, { ...options, policy });
  }
  const context = condition.kind === 'seen' ? await contextOf(node, key, condition, options) : undefined;
  const isApplied = await requested<boolean>((done) => node.replaceValue(key, value, context, options, done));
  if (!isApplied) throw preconditionFailed(context === undefined ? 'present' : 'seen');
}

/**
 * Deletes a key. Under `last-write-wins` an unconditional delete is a blind write. Under `siblings` a blind
 * delete would have an empty context and delete nothing, so it deletes the siblings that its coordinator
 * reads.
 * @throws Problem `precondition-failed`; CodedError
 */
export async function deleteKey(
  node: UserNode,
  key: ByteString,
  condition: Precondition,
  options: ResolvedRequestOptions,
): Promise<void> {
  if (condition.kind === 'absent')
    throw notDone('invalid', 'a delete cannot require that the key does not exist');
  if (condition.kind === 'any' && isSiblingsPolicy(options.policy))
    await requested<boolean>((done) => node.writeIf(key, BODY_TOMBSTONE, 'any', options, done));
  else await writeUnder(node, key, BODY_TOMBSTONE, condition, options);
}

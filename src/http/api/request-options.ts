/** Converts query parameters into request options: policy, timeout and TTL. */

import type { ByteString } from '../../base/bytes.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import type { Policy } from '../../policy/policy.ts';
import { POLICY_TTL_MS_MAX, requestPolicyFromText, timeMs } from '../../policy/policy-text.ts';
import { notDone, notWritten } from './problem.ts';
import { type ConsistencyQuery, TIMEOUT_MS_MAX } from './schemas.ts';
import type { UserNode } from './user-node.ts';

/** Parses a TTL into milliseconds. @throws Problem `invalid` */
export function ttlMsOf(ttl: string): number {
  const ms = timeMs(ttl);
  if (ms !== undefined && ms >= 1 && ms <= POLICY_TTL_MS_MAX) return ms;
  throw notWritten('invalid', 'the time to live must be between 1ms and 36500d');
}

/** Returns the wall-clock expiry time for a TTL, or 0 if there is none. @throws Problem `invalid` */
export function expireAtOf(node: UserNode, ttl: string | undefined): number {
  return ttl === undefined ? 0 : node.info.wall() + ttlMsOf(ttl);
}

/**
 * Returns the policy override in the query, or undefined if there is none. R, W and the quorum type default
 * to the strongest among `keys`, so that no key is weakened in a way that the query does not name. Conflict resolution and TTL stay unset unless the query specifies them.
 * @throws CodedError `invalid`
 */
function overrideOf(
  node: UserNode,
  keys: readonly ByteString[],
  query: ConsistencyQuery,
): Policy | undefined {
  const { consistency, quorum } = query;
  if ((consistency ?? query.r ?? query.w ?? quorum) === undefined) return undefined;
  const policies = keys.map((key) => node.info.policyOf(key));
  const named = consistency === undefined ? {} : requestPolicyFromText(consistency, node.info.replicas);
  const policy: Policy = {
    r: policies.reduce((most, { r }) => Math.max(most, r), 1),
    w: policies.reduce((most, { w }) => Math.max(most, w), 1),
    strict: policies.some(({ strict }) => strict),
    ...named,
    ...(query.r === undefined ? {} : { r: query.r }),
    ...(query.w === undefined ? {} : { w: query.w }),
    ...(quorum === undefined ? {} : { strict: quorum === 'strict' }),
  };
  return node.overriding(policy);
}

/** Returns the query's timeout, if it has one. @throws Problem `invalid` */
function timeoutOf({ timeout }: ConsistencyQuery): Pick<RequestOptions, 'timeoutMs'> {
  if (timeout === undefined) return {};
  const timeoutMs = timeMs(timeout);
  if (timeoutMs !== undefined && timeoutMs >= 1 && timeoutMs <= TIMEOUT_MS_MAX) return { timeoutMs };
  throw notDone('invalid', `the timeout must be between 1ms and ${TIMEOUT_MS_MAX / 1000}s`);
}

/** Returns the options for a single-key request, with the query's overrides applied to the key's policy. @throws CodedError `invalid` */
export function optionsOf(
  node: UserNode,
  key: ByteString,
  query: ConsistencyQuery,
): RequestOptions & { policy: Policy } {
  const own = node.info.policyOf(key);
  const override = overrideOf(node, [key], query);
  const policy = override === undefined ? own : { ...own, ...override };
  return query.timeout === undefined ? { policy } : { policy, ...timeoutOf(query) };
}

/**
 * Returns the options for a multi-key request. Without an override in the query, each key uses its own
 * policy.
 */
export function sharedOptionsOf(
  node: UserNode,
  keys: readonly ByteString[],
  query: ConsistencyQuery,
): RequestOptions {
  const policy = overrideOf(node, keys, query);
  return { ...(policy === undefined ? {} : { policy }), ...timeoutOf(query) };
}

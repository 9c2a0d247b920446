/**
 * `GET /v1/policies` and `PUT | DELETE /v1/policies/{prefix}`: lists and changes the policies of key prefixes
 * at run time.
 *
 * The prefix is encoded in the URL like a key (`key.ts`); `/v1/policies/` addresses the default policy. The
 * response to a change is sent once a majority has chosen it, and every reachable member has stored it. It lists the other members,
 * which receive the change when they are reachable again.
 */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import { BYTES_EMPTY, type ByteString, bytesOf } from '../../base/bytes.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import type { PolicyChange, PolicyEntry } from '../../node/api/api.ts';
import type { PoliciesStatus } from '../../node/api/status.ts';
import type { Policy } from '../../policy/policy.ts';
import type { PolicyView } from '../../policy/policy-text.ts';
import { policyFromText, policyFromValue, policyText, policyView } from '../../policy/policy-text.ts';
import { databaseOf, keyInDatabase } from '../../ring/databases.ts';
import type { Authenticator } from './authentication.ts';
import { bytesAfter, POLICIES_PATH, POLICY_ROUTE, storedKey } from './key.ts';
import { decodeJsonBody, isJson, parseJsonBody } from './media.ts';
import { POLICY_CHANGE_QUERY, POLICY_QUERY } from './policy-schemas.ts';
import { Problem } from './problem.ts';
import { LIST_POLICIES, needing } from './route-access.ts';
import { validate } from './schemas.ts';
import type { UserNode } from './user-node.ts';
import { formatTime } from './value-json.ts';

const bodyBytesMax = 4096;

/** The JSON representation of a prefix: text, or base64 if it is not valid UTF-8. */
export interface PrefixJson {
  readonly prefix?: string;
  readonly prefixBase64?: string;
  /** Omitted for database 0. */
  readonly db?: number;
}

/** A policy, both as text and as separate fields. */
export interface PolicyDescription extends PolicyView {
  /** In the syntax accepted when setting a policy. */
  readonly policy: string;
}

/** A policy in effect. */
export interface PolicyJson extends PrefixJson, PolicyDescription {
  readonly origin: PolicyEntry['origin'];
  /**
   * When the policy was set, by the clock of the node that accepted it. Present only for run-time policies.
   */
  readonly setAt?: string;
}

/** The response to `GET /v1/policies`. */
export interface PoliciesResponse {
  readonly node: string;
  /** The replication factor N. */
  readonly replicas: number;
  /** Sorted by prefix, so the default is first. */
  readonly policies: readonly PolicyJson[];
  /** Fingerprints for detecting nodes whose policies differ. */
  readonly known?: PoliciesStatus;
}

/** The response to a policy change. */
export interface PolicyChangeResponse extends PrefixJson, PolicyChange {
  /** The policy that was set; omitted for DELETE. */
  readonly policy?: string;
}

/** The response to a dry run (`?plan=true`), which changes nothing. */
export interface PolicyPlan extends PrefixJson {
  /** The current policy for the prefix. */
  readonly now: PolicyDescription;
  /** Omitted for DELETE. */
  readonly next?: PolicyDescription;
}

export function addPolicyRoutes(app: FastifyInstance, authenticator: Authenticator): void {
  app.get('/policies', needing(LIST_POLICIES), (request, reply) => {
    const { db } = validate(POLICY_QUERY, request.query, 'query');
    return reply
      .header('cache-control', 'private, no-store')
      .send(policiesResponse(authenticator.nodeFor(request), db));
  });
  app.put(POLICY_ROUTE, { ...needing(['dure.policy', 'set', '', '']), bodyLimit: bodyBytesMax }, (request) =>
    change(authenticator.nodeFor(request), request, policyOf),
  );
  app.delete(POLICY_ROUTE, { ...needing(['dure.policy', 'unset', '']), bodyLimit: bodyBytesMax }, (request) =>
    change(authenticator.nodeFor(request), request, () => undefined),
  );
}

/** @param db all databases if undefined */
function policiesResponse(node: UserNode, db: number | undefined): PoliciesResponse {
  const known = node.policiesStatus;
  const entries = node.policies().filter(({ prefix }) => db === undefined || databaseOf(prefix) === db);
  return {
    node: node.info.id,
    replicas: node.info.replicas,
    policies: entries.map((entry) => policyJson(entry, node.info.topology.read.replicaCount)),
    ...(known === undefined ? {} : { known }),
  };
}

function policyJson({ prefix, policy, origin, time }: PolicyEntry, n: number): PolicyJson {
  return {
    ...prefixJson(prefix),
    ...describePolicy(policy, n),
    origin,
    ...(origin === 'run-time' ? { setAt: formatTime(time) } : {}),
  };
}

function describePolicy(policy: Policy, n: number): PolicyDescription {
  return { policy: policyText(policy, n), ...policyView(policy) };
}

function prefixJson(prefix: ByteString): PrefixJson {
  const database = databaseOf(prefix);
  const db = database === 0 ? {} : { db: database };
  const bytes = bytesOf(keyInDatabase(prefix));
  const text = strictUtf8Text(bytes);
  return text === undefined ? { prefixBase64: bytes.toBase64(), ...db } : { prefix: text, ...db };
}

async function change(
  node: UserNode,
  request: FastifyRequest,
  read: (request: FastifyRequest, n: number) => Policy | undefined,
): Promise<PolicyChangeResponse | PolicyPlan> {
  const { db, plan, force } = validate(POLICY_CHANGE_QUERY, request.query, 'query');
  const prefix = storedKey(bytesAfter(POLICIES_PATH, request.originalUrl, 'policy'), db);
  const { replicaCount } = node.info.topology.read;
  const policy = read(request, replicaCount);
  if (plan === 'true') {
    const now = describePolicy(node.policyToReplace(prefix), replicaCount);
    const next = policy === undefined ? {} : { next: describePolicy(policy, replicaCount) };
    return { ...prefixJson(prefix), now, ...next };
  }
  // Safe to retry: setting is idempotent, and unsetting a second time only returns an error.
  request.isIdempotent = true;
  const changed = await node.setPolicy(prefix, policy, { force: force === 'true' });
  const set = policy === undefined ? {} : { policy: policyText(policy, replicaCount) };
  return { ...prefixJson(prefix), ...set, ...changed };
}

/**
 * Parses the policy in a body: a plain-text policy string, or a JSON string or object. @throws Problem,
 * CodedError
 */
function policyOf({ headers, body }: FastifyRequest, n: number): Policy {
  const text = decodeJsonBody((body as Uint8Array | undefined) ?? BYTES_EMPTY);
  if (isJson(headers['content-type'])) return policyFromValue(parseJsonBody(text), n);
  if (/^text\/plain *(;|$)/i.test(headers['content-type'] ?? '')) return policyFromText(text, n);
  const detail = 'send a policy as application/json (a string or an object) or as text/plain';
  throw new Problem('unsupported-media-type', `${detail}; nothing was changed`, 'fail');
}

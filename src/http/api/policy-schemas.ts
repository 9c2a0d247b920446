/** Request and response schemas of the policy routes (`policies.ts`), and their OpenAPI paths. */

import { z } from 'zod';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import {
  CHANGE_PROBLEMS,
  type Json,
  jsonBody,
  jsonResponse,
  parametersOf,
  problems,
  queryFlag,
  refTo,
} from './openapi-parts.ts';
import { integerParameter } from './schemas.ts';

const database = integerParameter(
  0,
  DATABASE_COUNT - 1,
  'The database of the prefix; defaults to 0.',
).optional();

/** Accepts only the database of the prefix; other parameters are errors. */
export const POLICY_QUERY: z.ZodType<{ readonly db?: number | undefined }> = z.strictObject({
  db: database,
});

export interface PolicyChangeQuery {
  readonly db?: number | undefined;
  readonly plan?: 'true' | 'false' | undefined;
  readonly force?: 'true' | 'false' | undefined;
}

export const POLICY_CHANGE_QUERY: z.ZodType<PolicyChangeQuery> = z.strictObject({
  db: database,
  plan: z.enum(['true', 'false']).optional(),
  force: z.enum(['true', 'false']).optional(),
});

const prefixFields = {
  prefix: z.string().optional().meta({ description: 'The prefix as text; empty for the default.' }),
  prefixBase64: z
    .string()
    .optional()
    .meta({ description: 'The prefix as base64, if it is not valid UTF-8.' }),
  db: z.int().optional().meta({ description: 'The database of the prefix, if it is not 0.' }),
};
const policyString = z.string().meta({
  description: 'A policy string: a preset or both R= and W=, followed by optional modifiers.',
  example: 'PA/EC SIBLINGS TTL=15m',
});
const replicaCount = z.int().min(1).max(15);
const quorum = z.enum(['strict', 'sloppy']);
const leaderless = z
  .boolean()
  .meta({ description: 'Whether requests use plain quorums where the replicated log could serve them.' });
const conflicts = z.enum(['siblings', 'last-write-wins']);
const siblingsRead = z.enum(['newest', 'error']);
const home = z.string().meta({ description: 'The site that runs all requests for the keys.' });
const evict = z
  .boolean()
  .meta({ description: 'Whether the keys may be evicted. If absent, the next shorter prefix decides.' });
const dateTime = z.string().meta({ format: 'date-time', example: '2026-11-21T12:00:00.000Z' });

const policyFields = {
  policy: policyString,
  r: replicaCount,
  w: replicaCount,
  quorum,
  leaderless: leaderless.optional(),
  conflicts,
  siblingsRead,
  ttl: z.string().meta({ description: 'Time to live of values that are written without one; 0 for none.' }),
  evict: evict.optional(),
  home: home.optional(),
};

const policy = z.object({
  ...prefixFields,
  ...policyFields,
  origin: z.enum(['default', 'config', 'run-time']).meta({
    description:
      'run-time: set on all nodes at run time. Otherwise the policy comes from the configuration of this node.',
  }),
  setAt: dateTime.optional(),
});

const known = z.object({
  atRunTime: z.int().meta({ description: 'Number of policies that were set at run time.' }),
  changedAt: z.int().meta({
    description: 'Unix time in milliseconds of the newest change known to this node; 0 if there is none.',
  }),
  fingerprint: z.string().meta({ description: 'Equal on nodes that have received the same changes.' }),
  inForce: z.string().meta({ description: 'Equal on nodes that have the same policies in effect.' }),
});

const policyRequest = z.union([
  policyString,
  z.strictObject({ ...policyFields, ttl: z.union([z.string(), z.int()]) }).partial(),
]);

const change = z.object({
  ...prefixFields,
  policy: policyString.optional(),
  acknowledged: z
    .array(z.string())
    .meta({ description: 'Nodes that have persisted and applied the change.' }),
  missed: z.array(z.string()).meta({
    description: 'Nodes that did not respond. They receive the change when they are reachable again.',
  }),
});

const plan = z.object({
  ...prefixFields,
  now: z.object(policyFields).meta({ description: 'The current policy for the prefix.' }),
  next: z.object(policyFields).optional().meta({ description: 'The requested policy; omitted for DELETE.' }),
});

/** Body schemas, by their names in the OpenAPI document. */
export const POLICY_SCHEMAS: Readonly<Record<string, z.ZodType>> = {
  Policies: z.object({
    node: z.string(),
    replicas: z.int().meta({ description: 'The replication factor N.' }),
    policies: z.array(policy).meta({ description: 'Sorted by prefix, so the default is first.' }),
    known: known.optional(),
  }),
  PolicyWish: policyRequest,
  PolicyChange: change,
  PolicyPlan: plan,
};

const prefixParameter: Json = {
  name: 'prefix',
  in: 'path',
  required: true,
  description:
    'The key prefix, percent-encoded (UTF-8 for text). Slashes need not be encoded. Empty for the default policy.',
  schema: { type: 'string' },
};

const planParameter = queryFlag(
  'plan',
  'Dry run: return the current and resulting policies without changing anything.',
);

/** Returns the OpenAPI paths. */
export function policyPaths(): Json {
  const query = parametersOf(POLICY_QUERY);
  const changed: Json = {
    description: 'The change is durable on all reachable nodes. With `plan`: the result of the dry run.',
    content: { 'application/json': { schema: { anyOf: [refTo('PolicyChange'), refTo('PolicyPlan')] } } },
  };
  return {
    '/v1/policies': {
      get: {
        operationId: 'listPolicies',
        summary: 'List the policies in effect on this node',
        parameters: query,
        responses: { 200: jsonResponse('The policies.', 'Policies'), ...problems() },
      },
    },
    '/v1/policies/{prefix}': {
      parameters: [prefixParameter, ...query],
      put: {
        operationId: 'setPolicy',
        summary: 'Set the policy of a key prefix on all nodes',
        description: 'Overrides the configuration of each node, and persists across restarts.',
        parameters: [planParameter],
        requestBody: {
          required: true,
          content: { ...jsonBody('PolicyWish'), 'text/plain': { schema: { type: 'string' } } },
        },
        responses: { 200: changed, ...CHANGE_PROBLEMS },
      },
      delete: {
        operationId: 'unsetPolicy',
        summary: 'Unset the run-time policy of a key prefix',
        parameters: [planParameter],
        responses: { 200: changed, ...CHANGE_PROBLEMS },
      },
    },
  };
}

/** Request and response schemas of the topology routes (`topology.ts`), and their OpenAPI paths. */

import { z } from 'zod';
import { SITE_NAME_PATTERN, SITE_NAME_SYNTAX, SITE_ROLES, type Site } from '../../ring/sites.ts';
import type { TopologyMember } from '../../topology/topology.ts';
import {
  CHANGE_PROBLEMS,
  type Json,
  jsonRequest,
  jsonResponse,
  problems,
  queryFlag,
  refTo,
} from './openapi-parts.ts';

const flag = z.enum(['true', 'false']).transform((text) => text === 'true');

export interface TopologyQuery {
  readonly lists?: boolean | undefined;
  readonly encoded?: boolean | undefined;
}

export const TOPOLOGY_QUERY: z.ZodType<TopologyQuery> = z.strictObject({
  lists: flag.optional(),
  encoded: flag.optional(),
});
export const CHANGE_QUERY: z.ZodType<{ readonly plan?: boolean | undefined }> = z.strictObject({
  plan: flag.optional(),
});

/** The same syntax as `NAME` in the configuration. */
const namePattern = /^[A-Za-z0-9._-]{1,64}$/;
const nameSyntax = 'expected 1 to 64 chars of A-Z a-z 0-9 . _ -';
const name = z.string().regex(namePattern, nameSyntax);
/** A further process of a machine adds its number: `n1~2`. */
const idPattern = /^[A-Za-z0-9._-]{1,64}(~[1-9][0-9]?)?$/;
const memberId = z.string().regex(idPattern, nameSyntax);
const port = (least: 0 | 1): z.ZodInt => z.int().min(least).max(65_535);
const weight = z
  .number()
  .min(0.001)
  .max(1_000_000)
  .meta({ description: 'Its share of the data, relative to the others.' });
const zone = name.meta({ description: 'Its failure domain, such as a rack or availability zone.' });
const site = z.string().regex(SITE_NAME_PATTERN, `expected ${SITE_NAME_SYNTAX}`);
const role = z
  .enum(SITE_ROLES)
  .meta({ description: 'full: N replicas of each key. witness: one. new: none.' });
const ids = z.array(memberId).max(1024);

const memberFields = {
  id: memberId,
  host: z
    .string()
    .min(1)
    .max(253)
    .regex(/^[^\s/\]]+$/, 'expected a host name or an address, without a port')
    .meta({ description: 'The host that clients and other nodes connect to.' }),
  respPort: port(0).default(0).meta({ description: 'Port for Redis clients; 0: none.' }),
  peerPort: port(1).meta({ description: 'Port for the other nodes.' }),
  httpPort: port(0).default(0).meta({ description: 'Port for HTTP; 0: none.' }),
  zone: zone.default('default'),
  site: site.exactOptional().meta({ description: 'Its data center, in a cluster with sites.' }),
  weight: weight.default(1),
};

/** If `cluster` is set and names another cluster, the join is rejected. */
export interface Join extends TopologyMember {
  readonly clusterId?: string | undefined;
  readonly cluster?: string | undefined;
}

export const MEMBER_ID: z.ZodType<string> = memberId;
export const SITE: z.ZodType<Site> = z.strictObject({ name: site, role });
export const JOIN: z.ZodType<Join> = z.strictObject({
  ...memberFields,
  cluster: name
    .optional()
    .meta({ description: 'The name of the cluster to join. Any other cluster rejects the request.' }),
  clusterId: z.string().max(64).optional().meta({ description: 'Likewise, its id.' }),
});
export const REMOVE: z.ZodType<{ readonly ids?: readonly string[] | undefined }> = z.strictObject({
  ids: ids.optional().meta({ description: 'Additional dead members to remove in the same change.' }),
});
export const REPLACE: z.ZodType<{ readonly member: TopologyMember }> = z.strictObject({
  member: z.strictObject(memberFields).meta({ description: 'The new member.' }),
});
export const WEIGHT: z.ZodType<{ readonly weight: number }> = z.strictObject({ weight });
export const FORCE: z.ZodType<{ readonly gone: readonly string[] }> = z.strictObject({
  gone: ids.min(1).meta({ description: 'Members that are permanently lost.' }),
});
export const EMPTY_BODY: z.ZodType<object> = z.strictObject({});

const count = z.int().min(0);
const shares = {
  primaries: count.meta({
    description: 'Partitions whose preference list begins with it. It need not lead them.',
  }),
  replicas: count.meta({ description: 'Partitions it holds a replica of.' }),
};

const memberJson = z.object({
  id: z.string(),
  state: z.enum(['owning', 'joining', 'leaving', 'gone']).meta({
    description:
      'owning: a member both before and after the change in progress. gone: the change proceeds without it, and it has no address.',
  }),
  zone: z.string(),
  site: z.string().optional(),
  weight: z.number(),
  host: z.string().optional(),
  respPort: count.optional(),
  peerPort: count.optional(),
  httpPort: count.optional(),
  live: z.boolean().optional().meta({ description: 'Whether the responding node can reach it.' }),
  ...shares,
  next: z
    .object(shares)
    .optional()
    .meta({ description: 'Its shares after the change in progress, if there is one.' }),
});

const change = z.object({
  kind: z.enum(['join', 'leave', 'remove', 'replace', 'weight', 'site', 'rebalance']),
  id: z.int().meta({ description: 'Chosen at random by the node that proposed the change.' }),
  nodes: z
    .array(z.string())
    .meta({ description: 'The nodes that join, leave or change weight, or whose site changes.' }),
  gone: z.array(z.string()).meta({ description: 'The nodes that are permanently lost.' }),
  epoch: count.meta({ description: 'Its first epoch.' }),
  beganAt: z.string().meta({ format: 'date-time', example: '2026-11-21T12:00:00.000Z' }),
  cancelled: z.literal(true).optional().meta({ description: 'Present if the change was cancelled.' }),
});

const moves = z.object({
  epoch: count,
  partitions: count.meta({ description: 'Partitions that this node fetches in this epoch.' }),
  partitionsDone: count,
  rows: count,
  bytes: count,
  bytesLeft: z.number().min(0).meta({ description: 'Estimated; 0 while it is not known.' }),
  bytesPerSecond: z.number().min(0),
  bytesPerSecondMax: z.number().min(0).meta({ description: 'The rate limit for fetching on this node.' }),
  waitsFor: z.array(z.string()).meta({ description: 'Unreachable members that block the change.' }),
  strays: count.meta({
    description: 'Partitions that moved to other members and still have orphaned rows on this node.',
  }),
  rowsTotal: count,
  bytesTotal: count,
  partitionsCleaned: count,
});

const plan = z.object({
  node: z.string(),
  partitions: count,
  sets: count.meta({ description: 'Distinct replica sets now.' }),
  setsNext: count.meta({ description: 'Distinct replica sets after the change.' }),
  copies: count.meta({ description: 'Partition replicas that would be copied.' }),
  bytes: count.meta({ description: 'Their size, estimated from the data on this node.' }),
  msLeast: count.meta({ description: 'Lower bound on the duration, in milliseconds.' }),
  members: z.array(z.object({ id: z.string(), ...shares, next: z.object(shares), copies: count })),
  warnings: z.array(z.string()),
});

const listOfIndices = z.array(count);
const lists = z.object({
  ids: z.array(z.string()),
  read: z
    .array(listOfIndices)
    .meta({ description: 'The preference list of each partition, as indices into ids.' }),
  other: z.array(listOfIndices).optional(),
  leaders: z.array(z.int().min(-1)).meta({
    description:
      'The leader of each list of read, as an index into ids; -1 if it has none, as an idle group may.',
  }),
});

export const TOPOLOGY_RESPONSE: z.ZodType = z.object({
  node: z.string().meta({ description: 'The responding node.' }),
  cluster: z.string(),
  clusterId: z.string().optional().meta({
    description:
      'Random, and drawn when the cluster is founded. Absent until all its members run 0.6.0 or later.',
  }),
  isEmpty: z.literal(true).optional().meta({ description: 'The responding node belongs to no cluster yet.' }),
  epoch: z.int().min(1),
  phase: z.enum(['steady', 'enrol', 'copy', 'switch']).meta({
    description:
      'enrol: waiting for joining nodes. copy: copying the partitions that move. switch: reads go to the new replicas. steady: no change in progress.',
  }),
  partitions: z.int().min(1),
  replicas: z.int().min(1).meta({ description: 'The configured replication factor N.' }),
  change: change
    .optional()
    .meta({ description: 'The change in progress or, in phase steady, the last one.' }),
  members: z.array(memberJson),
  replaced: z.array(z.string()).optional().meta({
    description: 'The machines that were replaced automatically, and join again when they return.',
  }),
  vacancies: z
    .array(z.object({ id: z.string(), site: z.string().optional() }))
    .optional()
    .meta({ description: 'The lost machines whose place a new node would take.' }),
  zones: z.array(z.object({ zone: z.string(), members: count, ...shares })),
  sites: z
    .array(z.object({ name: z.string(), role }))
    .optional()
    .meta({ description: 'Absent in a cluster without sites.' }),
  moves: moves.meta({
    description: 'Rebalancing progress of the responding node. Query every node for the total.',
  }),
  lists: lists.optional(),
  warnings: z.array(z.string()).optional().meta({ description: 'Warnings about the requested change.' }),
  encoded: z
    .string()
    .optional()
    .meta({ description: 'The topology in the peer wire format, as base64. Used by joining nodes.' }),
  presentAddresses: z
    .array(z.object({ id: z.string(), host: z.string(), respPort: count, peerPort: count, httpPort: count }))
    .optional()
    .meta({ description: 'With encoded: where the responding node and its connected peers listen now.' }),
});

/** The other body schemas, by their names in the OpenAPI document. */
export const TOPOLOGY_SCHEMAS: Readonly<Record<string, z.ZodType>> = {
  TopologyPlan: plan,
  NodeJoin: JOIN,
  NodeRemove: REMOVE,
  NodeReplace: REPLACE,
  NodeWeight: WEIGHT,
  TopologyForce: FORCE,
  TopologySite: SITE,
};

export const ID_PARAMETER: Json = {
  name: 'id',
  in: 'path',
  required: true,
  description: 'The id of a member.',
  schema: { type: 'string', pattern: idPattern.source },
};

/** Returns the OpenAPI operation for a topology change. */
function changeOperation(
  operationId: string,
  summary: string,
  description: string,
  requestBody?: Json,
): Json {
  return {
    operationId,
    summary,
    description,
    parameters: [queryFlag('plan', 'Dry run: return what would move without changing anything.')],
    ...(requestBody && { requestBody }),
    responses: {
      200: {
        description:
          'The first epoch of the change is committed, and it continues in the background. With `plan`: the result of the dry run.',
        content: { 'application/json': { schema: { anyOf: [refTo('Topology'), refTo('TopologyPlan')] } } },
      },
      ...CHANGE_PROBLEMS,
    },
  };
}

/** Returns the OpenAPI paths. */
export function topologyPaths(): Json {
  const { 401: _, ...openProblems } = problems();
  return {
    '/v1/topology': {
      get: {
        operationId: 'getTopology',
        summary: 'Get the members, their partitions and the change in progress, as known to this node',
        description: 'Needs no authentication.',
        security: [],
        parameters: [
          queryFlag('lists', 'Include the preference lists of all partitions.'),
          queryFlag('encoded', 'Include the topology in the peer wire format.'),
        ],
        responses: {
          200: jsonResponse('The current topology epoch of this node.', 'Topology'),
          ...openProblems,
        },
      },
    },
    '/v1/topology/cancel': {
      post: changeOperation(
        'cancelChange',
        'Cancel the membership change in progress',
        'Possible until copying is complete (phases enrol and copy).',
      ),
    },
    '/v1/topology/force': {
      post: changeOperation(
        'forceTopology',
        'Force a new topology after most members, or most replicas of a key, are permanently lost',
        'Send this to one node only. Data that only the lost members held is lost.',
        jsonRequest('TopologyForce'),
      ),
    },
    '/v1/topology/sites': {
      post: changeOperation(
        'changeSite',
        'Give a site replicas, or take them away',
        'Its nodes must have joined. In a cluster without sites, the members become the first site.',
        jsonRequest('TopologySite'),
      ),
    },
    '/v1/nodes': {
      post: changeOperation(
        'joinNode',
        'Add a node',
        'A node started with `join` sends this request itself. It is idempotent.',
        jsonRequest('NodeJoin'),
      ),
    },
    '/v1/nodes/{id}/leave': {
      parameters: [ID_PARAMETER],
      post: changeOperation('leaveNode', 'Decommission a member', 'The member hands off its data and exits.'),
    },
    '/v1/nodes/{id}/remove': {
      parameters: [ID_PARAMETER],
      post: changeOperation(
        'removeNode',
        'Remove a dead member',
        'Its process must be stopped. Its data is re-replicated from the other replicas. Refused if it could lose a write.',
        jsonRequest('NodeRemove', false),
      ),
    },
    '/v1/nodes/{id}/replace': {
      parameters: [ID_PARAMETER],
      post: changeOperation(
        'replaceNode',
        'Replace a dead member with a new node',
        'The process of the old member must be stopped. Refused if it could lose a write.',
        jsonRequest('NodeReplace'),
      ),
    },
    '/v1/nodes/{id}/weight': {
      parameters: [ID_PARAMETER],
      put: changeOperation(
        'weighNode',
        'Change the weight of a member',
        'The weight determines its share of the data, relative to the other members.',
        jsonRequest('NodeWeight'),
      ),
    },
  };
}

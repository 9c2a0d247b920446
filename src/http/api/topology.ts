/**
 * `/v1/topology` and `/v1/nodes`: reads and changes membership and partition ownership at run time.
 *
 * The response to a change is sent once its first epoch is committed. The change then continues in the
 * background, and `GET /v1/topology` on each node reports progress. These routes are served even if the data
 * API is disabled, because nodes join through them.
 */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { NodeApi, TopologyRequest } from '../../node/api/api.ts';
import { machineOf } from '../../ring/machines.ts';
import type { MemberAddress } from '../../topology/addresses.ts';
import { encodeTopology } from '../../topology/codec.ts';
import type { Authenticator } from './authentication.ts';
import { memberIdOf, parseBody } from './body.ts';
import { notDone } from './problem.ts';
import { MEMBERSHIP, PUBLIC } from './route-access.ts';
import { validate } from './schemas.ts';
import { listsJson, type TopologyResponse, topologyResponse } from './topology-json.ts';
import { planOf, type TopologyPlan } from './topology-plan.ts';
import {
  CHANGE_QUERY,
  EMPTY_BODY,
  FORCE,
  JOIN,
  REMOVE,
  REPLACE,
  SITE,
  TOPOLOGY_QUERY,
  WEIGHT,
} from './topology-schemas.ts';
import type { UserNode } from './user-node.ts';

/** Large enough for the ids of the maximum number of members. */
const bodyBytesMax = 96 * 1024;

/** The routes under `/v1` that change the topology, each with its request parser. */
const changes: readonly (readonly [
  method: 'post' | 'put',
  path: string,
  read: (request: FastifyRequest, node: UserNode) => TopologyRequest,
])[] = [
  ['post', '/nodes', joinOf],
  [
    'post',
    '/nodes/:id/leave',
    (request) => ({ kind: 'leave', id: machineIdOf(request), ...parseBody(EMPTY_BODY, request) }),
  ],
  [
    'post',
    '/nodes/:id/remove',
    (request) => {
      const id = memberIdOf(request);
      return { kind: 'remove', ids: [...new Set([id, ...(parseBody(REMOVE, request).ids ?? [])])] };
    },
  ],
  [
    'post',
    '/nodes/:id/replace',
    (request) => ({ kind: 'replace', id: machineIdOf(request), ...parseBody(REPLACE, request) }),
  ],
  [
    'put',
    '/nodes/:id/weight',
    (request) => ({ kind: 'weight', id: machineIdOf(request), ...parseBody(WEIGHT, request) }),
  ],
  ['post', '/topology/cancel', (request) => ({ kind: 'cancel', ...parseBody(EMPTY_BODY, request) })],
  ['post', '/topology/sites', (request) => ({ kind: 'site', ...parseBody(SITE, request) })],
  ['post', '/topology/force', (request) => ({ kind: 'force', ...parseBody(FORCE, request) })],
];

export function addTopologyRoutes(
  app: FastifyInstance,
  authenticator: Authenticator,
  leaders: Pick<NodeApi, 'topology' | 'leaderOf'>,
  presentAddresses: () => readonly MemberAddress[] = () => [],
): void {
  app.get('/topology', PUBLIC, (request, reply) => {
    const { lists, encoded } = validate(TOPOLOGY_QUERY, request.query, 'query');
    const node = authenticator.nodeFor(request);
    return reply.header('cache-control', 'no-store').send({
      ...topologyResponse(node.info),
      ...(lists ? { lists: listsJson(leaders) } : {}),
      ...(encoded
        ? { encoded: encodeTopology(node.info.topology).toBase64(), presentAddresses: presentAddresses() }
        : {}),
    });
  });
  for (const [method, path, read] of changes) {
    app[method](path, { ...MEMBERSHIP, bodyLimit: bodyBytesMax }, (request) => {
      const node = authenticator.nodeFor(request);
      return change(authenticator, request, read(request, node));
    });
  }
}

/** The allowed methods of these routes, for `noRouteProblem`. */
export const TOPOLOGY_METHODS: readonly (readonly [path: string, methods: string])[] = [
  ['/v1/topology', 'GET, HEAD'],
  ...changes.map(([method, path]) => [`/v1${path}`, method.toUpperCase()] as const),
];

/** Returns the route pattern of a path, with the member id replaced by `:id`. */
export function topologyRoute(path: string): string {
  return path.replace(/^\/v1\/nodes\/[^/]+\//, '/v1/nodes/:id/');
}

async function change(
  authenticator: Authenticator,
  request: FastifyRequest,
  topologyRequest: TopologyRequest,
): Promise<TopologyResponse | TopologyPlan> {
  const node = authenticator.nodeFor(request);
  const { plan } = validate(CHANGE_QUERY, request.query, 'query');
  if (plan) return planOf(node, topologyRequest);
  // Changes are idempotent, except `force`, which must be sent once and to one node only.
  if (topologyRequest.kind !== 'force') request.isIdempotent = true;
  const before = node.info.topology.change?.id;
  return new Promise((resolve, reject) => {
    node.changeTopology(topologyRequest, (error, topology, warnings = []) => {
      const id = topology?.change?.id;
      if (id !== undefined && id !== before) authenticator.lastChange = { id, requester: node.requester };
      if (error !== undefined) reject(error);
      else resolve({ ...topologyResponse(node.info), ...(warnings.length > 0 ? { warnings } : {}) });
    });
  });
}

function machineIdOf(request: FastifyRequest): string {
  const id = memberIdOf(request);
  const machine = machineOf(id);
  if (id === machine) return id;
  const advice = `name ${machine}, or restart it with fewer processes`;
  throw notDone('invalid', `${id} is one process of ${machine}: ${advice}`);
}

function joinOf(request: FastifyRequest, node: UserNode): TopologyRequest {
  const { cluster, clusterId, ...member } = parseBody(JOIN, request);
  if (!node.info.cluster.hasState) throw notDone('unavailable', 'this node does not know its cluster yet');
  if (clusterId !== undefined && clusterId !== node.info.cluster.id) {
    const own = node.info.cluster.id === undefined ? 'no id yet' : `the id ${node.info.cluster.id}`;
    throw notDone('invalid', `this cluster has ${own}, and not the id ${clusterId}`);
  }
  if (cluster !== undefined && cluster !== node.info.clusterName) {
    throw notDone(
      'invalid',
      `this is cluster "${node.info.clusterName}", and a node of "${cluster}" cannot join it`,
    );
  }
  // A single node may have been started without a peer port, and a joining node could not connect to it.
  const withoutPeerPort = node.info.topology.members.find(({ peerPort }) => peerPort === 0);
  if (withoutPeerPort !== undefined) {
    throw notDone('invalid', `${withoutPeerPort.id} has no peer port: start it with ports.peer`);
  }
  return { kind: 'join', member };
}

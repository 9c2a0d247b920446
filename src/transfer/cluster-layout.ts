/**
 * Reads a cluster's members and the replicas of its slots over HTTP. These routes need no login, so a user of
 * `dure backup` or `dure restore` needs no permission for them.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { formatAddress, splitAddress } from '../base/address.ts';
import { isLoopback } from '../base/loopback.ts';
import type { TopologyResponse } from '../http/api/topology-json.ts';
import { callNode } from '../http/client/api-call.ts';
import { type Login, tlsOfLogin } from '../http/client/http-call.ts';
import { mostCommonId } from '../http/client/same-cluster.ts';
import type { StatusResponse } from '../http/status.ts';
import { describeCluster } from './cluster-identity.ts';

export interface Member {
  readonly id: string;
  readonly host: string;
  readonly respPort: number;
  /** Its HTTP address or, if it has no HTTP port, that of the node that listed it. */
  readonly httpAddress: string;
  /** Whether the node that listed it can reach it. */
  readonly isLive: boolean;
}

export interface ClusterLayout {
  readonly name: string;
  /** Undefined until the cluster is founded, or all its members are upgraded from release 0.5.0. */
  readonly id: string | undefined;
  /** The replication factor N. */
  readonly replicas: number;
  /** Whether the change feed is on. */
  readonly hasFeed: boolean;
  /** The members that accept Redis clients. */
  readonly members: ReadonlyMap<string, Member>;
  /** The replicas of each partition, in slot order. Empty if the data API is disabled (`http.api`). */
  readonly partitions: readonly (readonly string[])[];
}

const timeoutMs = 5000;
/** How long to wait for the other addresses, once one has answered. */
const othersWaitMs = 1000;

/**
 * Returns the layout according to the node that answers first, or, if the cluster is not known yet, according to one of
 * the cluster to which most of the addresses belong.
 *
 * @param addresses HTTP addresses, as `host:port`
 * @param known if given, nodes of other clusters are ignored
 */
export async function fetchLayout(
  addresses: readonly string[],
  login: Login | undefined,
  known?: Pick<ClusterLayout, 'name' | 'id'>,
): Promise<ClusterLayout | { readonly problems: readonly string[] }> {
  try {
    const layouts: ClusterLayout[] = [];
    const calls = addresses.map(async (address) => layouts.push(await fetchLayoutAt(address, login, known)));
    await Promise.any(calls);
    if (known === undefined)
      await Promise.race([Promise.allSettled(calls), delay(othersWaitMs, 0, { ref: false })]);
    const id = mostCommonId(layouts.map((layout) => layout.id));
    return layouts.find((layout) => layout.id === id)!;
  } catch (error) {
    return { problems: (error as AggregateError).errors.map(({ message }: Error) => message) };
  }
}

async function fetchLayoutAt(
  address: string,
  login: Login | undefined,
  known: Pick<ClusterLayout, 'name' | 'id'> | undefined,
): Promise<ClusterLayout> {
  // The credentials will be sent to the discovered addresses, so learn those over an equally secure connection.
  const tls = tlsOfLogin(login);
  const call = { method: 'GET' as const, timeoutMs, isSecret: true };
  const node = { id: 'the node', address };
  const [status, topology] = await Promise.all([
    callNode<Partial<StatusResponse> | null>(node, { ...call, path: '/status' }, { tls }),
    callNode<TopologyResponse>(node, { ...call, path: '/v1/topology?lists=true' }, { tls }),
  ]);
  if (!('body' in status)) throw new Error(status.problem);
  const { cluster, clusterState, replicas = 0, changes, members } = status.body ?? {};
  if (typeof cluster !== 'string' || !Array.isArray(members)) {
    throw new Error(`${address}: it is not a Dure node, or runs an incompatible version`);
  }
  const id = clusterState?.id;
  if (known !== undefined && (cluster !== known.name || id !== (known.id ?? id)))
    throw new Error(`${address}: it is in cluster ${describeCluster(cluster, id)}`);
  const lists = 'body' in topology ? topology.body.lists : undefined;
  return {
    name: cluster,
    id,
    replicas,
    hasFeed: changes !== undefined,
    members: membersOf(status.body as StatusResponse, address),
    partitions: lists?.read.map((list) => list.map((index) => lists.ids[index] ?? '')) ?? [],
  };
}

function membersOf({ node, members }: StatusResponse, address: string): Map<string, Member> {
  const seedHost = splitAddress(address).host;
  const result = new Map<string, Member>();
  for (const { id, host, respPort, httpPort, state, reachable } of members) {
    if (respPort === 0 || state === 'gone') continue;
    // A single node on another machine may advertise a loopback address. In all other cases the advertised address is used,
    // because the seed may be a load balancer.
    const isAtSeed = id === node && (isLoopback(host) || host === 'localhost');
    const httpAddress = isAtSeed || httpPort === 0 ? address : formatAddress(host, httpPort);
    result.set(id, { id, host: isAtSeed ? seedHost : host, respPort, httpAddress, isLive: reachable });
  }
  return result;
}

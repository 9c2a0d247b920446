/**
 * Finds the present master of each shard of a Redis Cluster, and detects resharding.
 *
 * A shard is identified by its slots, which a failover moves as a whole. As in the cluster itself, the claim to them with
 * the highest configuration epoch wins. The claimant counts as the master once it has answered with that claim.
 */

import { isIP } from 'node:net';
import { ErrorReply } from '../../resp/value.ts';
import { TransferError } from '../errors.ts';
import { textOf } from '../replies.ts';
import { ConnectionError, type Endpoint, RespConnection } from '../resp-connection.ts';
import { type ClusterNode, parseClusterNodes } from './cluster-nodes.ts';
import { addressOf } from './replication-link.ts';

/** One node's reply to CLUSTER NODES. */
export interface ClusterView {
  readonly endpoint: Endpoint;
  readonly nodes: readonly ClusterNode[];
}

const timeoutMs = 5000;

export class SourceShards {
  readonly #seed: Endpoint;
  /** By the slots of each shard, the winning claim seen so far. */
  readonly #claims: Map<string, ClusterNode>;
  /** By id, the addresses that the cluster last listed. */
  #endpoints: ReadonlyMap<string, Endpoint> = new Map();

  /** @param masters the nodes of `view` that have slots */
  constructor(view: ClusterView, masters: readonly ClusterNode[]) {
    this.#seed = view.endpoint;
    this.#claims = new Map(masters.map((node) => [slotsOf(node), node]));
    this.#learn([view]);
  }

  /**
   * Asks the last known masters, and the other nodes too if a shard then has no master.
   * @returns for each shard its master, or undefined if it has none now
   * @throws TransferError if the cluster is being or has been resharded
   */
  async locate(masters: readonly Endpoint[]): Promise<(Endpoint | undefined)[]> {
    const views = await viewsOf(masters);
    const found = this.mastersIn(views);
    if (!found.includes(undefined)) return found;
    const asked = new Set(masters.map(addressOf));
    const others = [...this.#endpoints.values()].filter((endpoint) => !asked.has(addressOf(endpoint)));
    return this.mastersIn([...views, ...(await viewsOf(others))]);
  }

  /** Like `locate`, for views that have been fetched. */
  mastersIn(views: readonly ClusterView[]): (Endpoint | undefined)[] {
    this.#learn(views);
    const masters = new Map<string, Endpoint>();
    for (const { endpoint, nodes } of views) {
      for (const node of nodes) {
        const slots = slotsOf(node);
        if (node.id !== this.#claims.get(slots)?.id || masters.has(slots)) continue;
        // A proxy may serve several nodes at one address.
        const isOwn =
          node.flags.includes('myself') || addressOf(endpointOf(node, this.#seed)) === addressOf(endpoint);
        if (isOwn) masters.set(slots, endpoint);
      }
    }
    return [...this.#claims.keys()].map((slots) => masters.get(slots));
  }

  #learn(views: readonly ClusterView[]): void {
    const endpoints = new Map<string, Endpoint>();
    for (const { endpoint, nodes } of views) {
      for (const node of nodes) {
        if (node.ip !== '') endpoints.set(node.id, endpointOf(node, this.#seed));
        if (node.isResharding)
          throw new TransferError(
            `the source is being resharded at ${addressOf(endpoint)}, so keys could be missed. Let the resharding finish, or run "redis-cli --cluster fix"`,
          );
        if (node.slots.length === 0) continue;
        const claim = this.#claims.get(slotsOf(node));
        if (claim === undefined)
          throw new TransferError(
            `the source has been resharded, according to ${addressOf(endpoint)}, so keys could be missed. Let the resharding finish, and start no other until the import has ended`,
          );
        if (node.epoch > claim.epoch) this.#claims.set(slotsOf(node), node);
      }
    }
    if (views.length > 0) this.#endpoints = endpoints;
  }
}

export function endpointOf(
  { flags, hostname, ip, port }: Pick<ClusterNode, 'flags' | 'hostname' | 'ip' | 'port'>,
  seed: Endpoint,
): Endpoint {
  // The name in the URL may resolve to another node each time, so it is used only if the node has no address.
  if (ip === '' && flags.includes('myself')) return seed;
  if (hostname !== '') return { ...seed, host: hostname, port };
  // Certificates rarely list IP addresses, so a node without a hostname must present one for the name in the URL.
  const tls = seed.tls && isIP(seed.host) === 0 ? { ...seed.tls, servername: seed.host } : seed.tls;
  return { ...seed, host: ip, port, tls };
}

function slotsOf({ slots }: ClusterNode): string {
  return slots.join(' ');
}

/** Leaves out the nodes that do not answer, or refuse. */
async function viewsOf(endpoints: readonly Endpoint[]): Promise<ClusterView[]> {
  const views = endpoints.map(async (endpoint): Promise<ClusterView[]> => {
    try {
      const reply = await RespConnection.callOnce(endpoint, ['CLUSTER', 'NODES'], timeoutMs);
      return reply instanceof ErrorReply ? [] : [{ endpoint, nodes: parseClusterNodes(textOf(reply)) }];
    } catch (error) {
      if (error instanceof ConnectionError || error instanceof TransferError) return [];
      throw error;
    }
  });
  return (await Promise.all(views)).flat();
}

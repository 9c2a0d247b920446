/**
 * The size limit (`maxmemory`) of the cluster that is loaded. A node that evicts acknowledges every write, so only its
 * counter of evictions shows that keys were lost.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { byteString } from '../base/bytes.ts';
import { formatBytes, plural } from '../base/format.ts';
import type { NodeFill } from '../node/api/snapshot.ts';
import type { Cluster } from './cluster.ts';
import { infoField } from './replies.ts';
import { ConnectionError, type RespConnection } from './resp-connection.ts';

export interface NodeCapacity {
  /** 0 without a limit. */
  readonly bytesMax: number;
  readonly usedBytes: number;
  readonly evicts: boolean;
  readonly isInMemory: boolean;
  /** Counted since the start that `runId` identifies. */
  readonly evictedKeys: number;
  readonly runId: string;
}

export interface CapacitySource extends Pick<Cluster, 'nodes'> {
  connection(node: string): Promise<Pick<RespConnection, 'call'>>;
}

/** By node. Undefined for a node that has not reported its capacity. */
type Readings = ReadonlyMap<string, NodeCapacity | undefined>;

const callTimeoutMs = 10_000;
/** A restored node may need this share more than the original. */
const layoutShare = 0.1;
const pollMs = 200;
/** A node evicts shortly after a write has taken it above the limit. */
const settleMsDefault = 10_000;

async function readNode(cluster: CapacitySource, node: string): Promise<NodeCapacity | undefined> {
  try {
    const limits = await (await cluster.connection(node)).call(['DURE.LOAD', 'LIMITS'], callTimeoutMs);
    const reply = Array.isArray(limits) ? limits[3] : undefined;
    if (!(reply instanceof Uint8Array)) return undefined;
    const field = (name: string): string => infoField(byteString(reply), name) ?? '';
    const bytesMax = Number(field('maxmemory'));
    return {
      bytesMax,
      usedBytes: Number(field('used_memory')),
      evicts: bytesMax > 0 && field('maxmemory_policy') !== 'noeviction',
      isInMemory: field('dure_storage_engine') === 'memory',
      evictedKeys: Number(field('evicted_keys')),
      runId: field('run_id'),
    };
  } catch (error) {
    if (error instanceof ConnectionError) return undefined;
    throw error;
  }
}

async function readNodes(cluster: CapacitySource): Promise<Readings> {
  return new Map(
    await Promise.all(cluster.nodes.map(async (node) => [node, await readNode(cluster, node)] as const)),
  );
}

function known(readings: Readings): NodeCapacity[] {
  return [...readings.values()].filter((reading) => reading !== undefined);
}

/** Returns the capacity of the nodes that have a limit and report it. */
export async function readCapacities(cluster: CapacitySource): Promise<NodeCapacity[]> {
  return known(await readNodes(cluster)).filter(({ bytesMax }) => bytesMax > 0);
}

/**
 * Returns by how many bytes a restore may take a node above its limit, so that a backup which once fitted that limit fits again.
 * Writes in flight can have taken the source above it, and a collection that is loaded is not laid out as one that grew.
 *
 * @param fill undefined for a backup that does not record it, which may be that of a full node
 */
export function allowedExcess(fill: NodeFill | undefined, capacities: readonly NodeCapacity[]): number {
  const limits = capacities.map(({ bytesMax }) => bytesMax).filter((bytes) => bytes >= (fill?.bytesMax ?? 0));
  if (limits.length === 0 || fill?.bytesMax === 0) return 0;
  const bytesMax = Math.min(...limits);
  return Math.max(0, Math.ceil((fill?.usedBytes ?? bytesMax) * (1 + layoutShare)) - bytesMax);
}

/** Keys were evicted during a load, or that cannot be ruled out. */
export interface Evictions {
  /** The number that is certain. It includes keys that the cluster had before. */
  readonly keys: number;
  /** A sentence without its full stop. */
  readonly message: string;
}

export const EVICTION_ADVICE =
  'Raise maxmemory or add nodes, and load the keys again. To fill a cache with as many as fit, add --allow-eviction.';

/** Call it before a load. The function that it returns reports the evictions since then. */
export async function watchEvictions(
  cluster: CapacitySource,
  settleMs: number = settleMsDefault,
): Promise<() => Promise<Evictions | undefined>> {
  const before = await readNodes(cluster);
  return async () => {
    const deadline = performance.now() + settleMs;
    for (let wasClear = false; ; await sleep(pollMs)) {
      const after = await readNodes(cluster);
      const evicting = [...known(after), ...known(before)].find(({ evicts }) => evicts);
      const keys = evictedBetween(before, after);
      const doubt = evicting && doubtOf(before, after);
      // The second reading sees the replicas that were behind, and the evictions that were in flight.
      const isSettled = doubt === undefined && (evicting === undefined || wasClear);
      wasClear = doubt === undefined;
      if (!isSettled && (wasClear || performance.now() < deadline)) continue;
      const limit = evicting ? `maxmemory, ${formatBytes(evicting.bytesMax)} on each node` : 'maxmemory';
      if (keys > 0)
        return { keys, message: `The cluster evicted ${plural(keys, 'key')} to stay within ${limit}` };
      return doubt === undefined
        ? undefined
        : { keys, message: `Keys may be evicted under ${limit}: ${doubt}` };
    }
  };
}

function evictedBetween(before: Readings, after: Readings): number {
  const earlier = new Map(known(before).map(({ runId, evictedKeys }) => [runId, evictedKeys]));
  return known(after).reduce(
    (sum, { runId, evictedKeys }) => sum + evictedKeys - (earlier.get(runId) ?? 0),
    0,
  );
}

/** Returns why the counters of a cluster that evicts may miss evictions. */
function doubtOf(before: Readings, after: Readings): string | undefined {
  for (const [node, now] of after) {
    const old = before.get(node);
    if (now?.evicts && now.usedBytes > now.bytesMax) return `${node} holds ${formatBytes(now.usedBytes)}`;
    if (old !== undefined && now?.runId !== old.runId)
      return `${node} has stopped or restarted, so its count of evictions is lost`;
  }
  return undefined;
}

/**
 * The return of a node that its cluster has replaced (`src/topology/replacements.ts`).
 *
 * The node sets its database aside and joins as a new member. Its old rows must never be used: the cluster has collected tombstones
 * without it, so they could bring deleted keys back. But the other replicas of a key may be lost at any moment, which would make those
 * rows its last copy. So the node deletes them only when it has rejoined a healthy cluster. It keeps its certificates.
 */

import { existsSync, renameSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { deleteBootMarker } from '../../adapters/storage/boot-marker.ts';
import { storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { syncPath } from '../../adapters/storage/durable-file.ts';
import { clearLoss } from '../../adapters/storage/loss-marker.ts';
import { namesIn } from '../../adapters/storage/private-files.ts';
import { httpAddresses } from '../../base/address.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { isAnyAcceptedSince } from '../../node/cluster/policies/accepted-losses.ts';
import type { Introduction } from '../../ports/cluster-check.ts';
import type { Log } from '../../ports/log.ts';
import { isReplaced, mayRejoin, replacementOf } from '../../topology/replacements.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { deleteIdentity, writeMembersFile } from './identity-file.ts';
import { type MemberAnswer, type QueryConfig, queryMembers } from './member-query.ts';
import { latestAnswer, ownAnswers } from './own-cluster.ts';
import { StartError } from './start-error.ts';

const pollMs = 1000;
const logEveryMs = 10_000;
const oldStorePrefix = 'store-replaced';

/** Ends an attempt to start. The next one begins with `setStoreAside`. */
export class MustRejoin extends StartError {
  /** An epoch in which the node may rejoin. */
  readonly topology: Topology;

  constructor(topology: Topology) {
    super(EXIT.restart, 'the cluster has replaced this node: start it again, and it joins by itself');
    this.topology = topology;
  }
}

/** Returns what keeps a replaced node from rejoining, according to a member, or undefined if nothing does. */
export function rejoinObstacleOf({ topology, live }: MemberAnswer, nodeId: string): string | undefined {
  if (!mayRejoin(topology, nodeId)) return 'the other nodes to copy its partitions';
  for (let partition = 0; partition < topology.partitionCount; partition++) {
    const replicas = topology.read.preferenceListOfPartition(partition);
    const down = replicas.filter((id) => !live.includes(id));
    if (2 * down.length >= replicas.length)
      return `${down.join(', ')}, without which some keys have no majority`;
  }
  return undefined;
}

/**
 * Waits until the replacement of this node has ended, and every key has a live majority. Only a running member can confirm that, so the
 * directory stays as it is while it may hold the last copy of a key.
 *
 * @param addresses of members, besides those that `known` lists
 * @returns the later topology, if the operator has cancelled the replacement or has removed the node for good
 * @throws MustRejoin otherwise
 */
export async function awaitReplacement(
  config: QueryConfig,
  own: Introduction,
  known: Topology,
  addresses: readonly string[],
  log: Log,
): Promise<Topology> {
  let logAt = 0;
  for (let topology = known; ; await delay(pollMs)) {
    const { answers } = await queryMembers(config, [...httpAddresses(topology.members), ...addresses]);
    const latest = latestAnswer(ownAnswers(own, answers), topology.epoch - 1);
    topology = latest?.topology ?? topology;
    if (!isReplaced(topology, config.nodeId)) return topology;
    const waitsFor = latest === undefined ? 'a member to answer' : rejoinObstacleOf(latest, config.nodeId);
    if (waitsFor === undefined) throw new MustRejoin(topology);
    if (performance.now() < logAt) continue;
    logAt = performance.now() + logEveryMs;
    const meaning =
      'the cluster has replaced this node; it keeps its data until then, and afterwards joins again';
    log.write('warn', 'rejoin-waiting', { waitsFor, meaning });
  }
}

/** Returns the paths of the databases that `setStoreAside` has left. A node that is replaced again while it rejoins has several. */
export function oldStoresOf({ dataDir }: Pick<NodeConfig, 'dataDir'>): string[] {
  return namesIn(dataDir)
    .filter((name) => name.startsWith(oldStorePrefix))
    .map((name) => join(dataDir, name));
}

/**
 * Makes the directory that of a node which has yet to join. After a crash before the rename, the next start finds the database,
 * and comes here again. After the rename, `members.json` keeps the node from founding a cluster of its own.
 */
export function setStoreAside(config: NodeConfig, { topology }: MustRejoin, log: Log): void {
  const { dataDir } = config;
  const keptIn = join(dataDir, `${oldStorePrefix}-${Date.now()}`);
  const meaning =
    'this node joins again as a new member, and keeps its outdated database until it has rejoined';
  log.write('warn', 'node-rejoining', { epoch: topology.epoch, keptIn, meaning });
  writeMembersFile(config, topology);
  deleteIdentity(config);
  clearLoss(dataDir);
  deleteBootMarker(dataDir);
  syncPath(dataDir);
  if (existsSync(storeDirectory(dataDir))) renameSync(storeDirectory(dataDir), keptIn);
  syncPath(dataDir);
}

type RejoiningNode = Pick<NodeApi, 'id' | 'topology' | 'members' | 'metadata'>;

/**
 * Returns true if the node holds its share again, and no replica of any key is missing.
 *
 * It stays false after `--force`, which erases the record of the replacement, and after the acceptance of a lost majority. The cluster
 * has then lost data, and only the operator knows whether the old rows matter.
 */
export function hasRejoined(node: RejoiningNode): boolean {
  const { id, topology } = node;
  const replacement = replacementOf(topology, id);
  return (
    topology.phase === 'steady' &&
    topology.read.has(id) &&
    replacement !== undefined &&
    !isAnyAcceptedSince(node.metadata, replacement.at) &&
    node
      .members()
      .every((member) => member.live && member.epoch === topology.epoch && member.rebuildingSince === 0)
  );
}

/** Returns the old databases of the latest replacement. One from before it may have been kept for the operator. */
export function supersededStoresOf(config: Pick<NodeConfig, 'dataDir'>, replacedAt: number): string[] {
  return oldStoresOf(config).filter((path) => Number(path.slice(path.lastIndexOf('-') + 1)) >= replacedAt);
}

/** Deletes the old databases once the node has rejoined. Call it at each start. Returns a function that stops the wait. */
export function deleteOldStoresLater(config: NodeConfig, node: RejoiningNode, log: Log): () => void {
  if (oldStoresOf(config).length === 0) return () => {};
  const timer = setInterval(() => {
    if (!hasRejoined(node)) return;
    clearInterval(timer);
    for (const path of supersededStoresOf(config, replacementOf(node.topology, node.id)!.at)) {
      rm(path, { recursive: true, force: true }).then(
        () => log.write('info', 'old-store-deleted', { path }),
        (error: unknown) => log.write('warn', 'old-store-not-deleted', { path, reason: String(error) }),
      );
    }
  }, pollMs).unref();
  return () => clearInterval(timer);
}

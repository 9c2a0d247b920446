/**
 * The return of a node that its cluster has replaced (`src/topology/replacements.ts`).
 *
 * The node deletes its database and joins as a new member. Its old rows must never be used: the cluster has collected tombstones
 * without it, so they could bring deleted keys back. It keeps its certificates.
 */

import { existsSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { deleteBootMarker } from '../../adapters/storage/boot-marker.ts';
import { storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { syncPath } from '../../adapters/storage/durable-file.ts';
import { clearLoss } from '../../adapters/storage/loss-marker.ts';
import { httpAddresses } from '../../base/address.ts';
import type { Introduction } from '../../ports/cluster-check.ts';
import type { Log } from '../../ports/log.ts';
import { isReplaced, mayRejoin } from '../../topology/replacements.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { deleteIdentity, writeMembersFile } from './identity-file.ts';
import { type QueryConfig, queryMembers } from './member-query.ts';
import { latestAnswer, ownAnswers } from './own-cluster.ts';
import { StartError } from './start-error.ts';

const pollMs = 1000;
const logEveryMs = 10_000;

/** Ends an attempt to start. The next one begins with `discardData`. */
export class MustRejoin extends StartError {
  /** An epoch in which the node may rejoin. */
  readonly topology: Topology;

  constructor(topology: Topology) {
    super(EXIT.restart, 'the cluster has replaced this node: start it again, and it joins by itself');
    this.topology = topology;
  }
}

/**
 * Waits until the replacement of this node has ended. Only a running member can confirm that, so a node never deletes what may be the
 * last copy of a cluster that is gone.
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
    if (latest !== undefined && mayRejoin(topology, config.nodeId)) throw new MustRejoin(topology);
    if (performance.now() < logAt) continue;
    logAt = performance.now() + logEveryMs;
    const waitsFor = latest === undefined ? 'a member to answer' : 'the other nodes to copy its partitions';
    const meaning =
      'the cluster has replaced this node; it keeps its data until then, and afterwards joins again';
    log.write('warn', 'rejoin-waiting', { waitsFor, meaning });
  }
}

/** The database is first renamed, so that a crash cannot leave a part of it in place. */
function discardedPathOf({ dataDir }: NodeConfig): string {
  return join(dataDir, 'store-replaced');
}

/**
 * Makes the directory that of a node which has yet to join. After a crash before the rename, the next start finds the database,
 * and comes here again. After the rename, `members.json` keeps the node from founding a cluster of its own.
 */
export function discardData(config: NodeConfig, { topology }: MustRejoin, log: Log): void {
  const { dataDir } = config;
  const meaning = 'the other nodes hold all its data: this node deletes its outdated copy, and joins again';
  log.write('warn', 'node-rejoining', { epoch: topology.epoch, meaning });
  writeMembersFile(config, topology);
  deleteIdentity(config);
  clearLoss(dataDir);
  deleteBootMarker(dataDir);
  syncPath(dataDir);
  if (existsSync(storeDirectory(dataDir))) renameSync(storeDirectory(dataDir), discardedPathOf(config));
  syncPath(dataDir);
  deleteDiscarded(config);
}

/** Call it at each start too, since a crash may have interrupted it. */
export function deleteDiscarded(config: NodeConfig): void {
  rmSync(discardedPathOf(config), { recursive: true, force: true });
}

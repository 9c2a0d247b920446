/**
 * Tells a node's own cluster from others of the same name, among the answers of `member-query.ts`.
 *
 * The handshake keeps the rows of two clusters apart (`src/ports/cluster-check.ts`). These rules do the same for
 * topologies, which also travel over HTTP, and stop a node early whose directory is evidently the wrong one.
 */

import { httpAddresses } from '../../base/address.ts';
import { identityKey } from '../../node/cluster/identity/identity.ts';
import { NO_CLUSTER, storedAffiliation, storedClusterId } from '../../node/cluster/state/state-store.ts';
import type { ClusterId, Introduction } from '../../ports/cluster-check.ts';
import type { Storage } from '../../ports/storage.ts';
import { machineCountOf } from '../../ring/machines.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import {
  introductionFrom,
  type MemberAnswer,
  type QueryConfig,
  type QueryResult,
  queryMembers,
} from './member-query.ts';
import { StartError } from './start-error.ts';

/** Returns the cluster to which a database belongs. @throws CodedError if storage cannot be read */
export function storedIntroduction(storage: Storage): Introduction {
  const isEmpty = storage.get(identityKey) === undefined || storedAffiliation(storage) === NO_CLUSTER;
  return introductionFrom(storedClusterId(storage), isEmpty);
}

export function clusterIdOf(introduction: Introduction): ClusterId | undefined {
  return introduction.kind === 'member' ? introduction.clusterId : undefined;
}

function isSameCluster(a: Introduction, b: Introduction): boolean {
  return a.kind === b.kind && clusterIdOf(a) === clusterIdOf(b);
}

/**
 * Returns the answers whose topology a node may adopt.
 *
 * An empty node follows the nodes that have data, unless they belong to different clusters. An unnamed node follows no
 * cluster that has an id, because only the handshake can tell whether its directory was part of that cluster.
 */
export function ownAnswers(own: Introduction, answers: readonly MemberAnswer[]): MemberAnswer[] {
  if (own.kind !== 'empty') return answers.filter(({ introduction }) => isSameCluster(own, introduction));
  const withData = answers.filter(({ introduction }) => introduction.kind !== 'empty');
  const isUnanimous = withData.every((each) => isSameCluster(each.introduction, withData[0]!.introduction));
  return isUnanimous ? withData : [];
}

/** Returns the answer with the latest topology, if that is later than the epoch `known`. */
export function latestAnswer(answers: readonly MemberAnswer[], known: number): MemberAnswer | undefined {
  const [latest] = answers.toSorted((a, b) => b.topology.epoch - a.topology.epoch);
  return latest !== undefined && latest.topology.epoch > known ? latest : undefined;
}

/**
 * Checks that a starting node's cluster is not outnumbered by another one, at the addresses where it expects its peers.
 *
 * The node counts itself. Otherwise a single machine with a wrong directory would keep the rightful members from starting,
 * one after another. For the same reason an unconfirmed answer may count: one machine alone decides nothing.
 *
 * @throws StartError
 */
export async function checkOwnCluster(
  config: QueryConfig,
  own: Introduction,
  first: QueryResult,
): Promise<void> {
  if (own.kind !== 'member') return;
  const all = [...first.answers, ...first.unconfirmed];
  const foreign = all.find(
    ({ introduction }) => (clusterIdOf(introduction) ?? own.clusterId) !== own.clusterId,
  );
  if (foreign === undefined) return;
  // `join` may name only one member of the other cluster.
  const second = await queryMembers(config, httpAddresses(foreign.topology.members));
  all.push(...second.answers, ...second.unconfirmed);
  const nodesOf = (cluster: Introduction): { id: string }[] =>
    all.filter(({ introduction }) => isSameCluster(introduction, cluster)).map(({ node }) => ({ id: node }));
  const theirs = nodesOf(foreign.introduction);
  if (machineCountOf(theirs) <= machineCountOf([...nodesOf(own), { id: config.nodeId }])) return;
  const names = [...new Set(theirs.map(({ id }) => id))].sort();
  throw foreignDirectoryError(config, own, foreign.introduction, names);
}

function describeCluster(introduction: Introduction): string {
  return introduction.kind === 'member'
    ? `cluster ${introduction.clusterId}`
    : 'a cluster that has no id yet';
}

/** @param nodes members of the other cluster that have answered */
export function foreignDirectoryError(
  { nodeId, dataDir }: NodeConfig,
  own: Introduction,
  theirs: Introduction,
  nodes: readonly string[],
): StartError {
  const other = own.kind === theirs.kind && own.kind !== 'member' ? 'another one' : describeCluster(theirs);
  const others = `${nodes.join(', ')} ${nodes.length === 1 ? 'belongs' : 'belong'}`;
  return new StartError(
    EXIT.failed,
    [
      `wrong cluster: the data of ${nodeId} belongs to ${describeCluster(own)}, but ${others} to ${other}.`,
      `The node was not started. No data was exchanged, and that in ${dataDir} is unchanged.`,
      'If the directory is the wrong one, attach the right volume, or start with an empty directory: the node then gets its',
      'data from the members. Data cannot be merged; "dure export" and "dure import" copy keys between clusters.',
      'If the directory is the right one, correct join and members, or stop the nodes of the other cluster.',
    ].join('\n'),
  );
}

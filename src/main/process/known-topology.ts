/**
 * Determines the topology with which a node starts: the stored one, one from another member, or the bootstrap
 * topology of its configuration.
 *
 * | Stored topology | The node | It starts with |
 * |---|---|---|
 * | present | | the stored one, or a later one from a member of its own cluster |
 * | none | has `join`, has lost its database after a membership change, or is dialled by a former member | the topology in which the cluster accepts it, unless it bootstraps again (`bootstrap-again.ts`) |
 * | none | otherwise | the bootstrap topology, or a later one from another member |
 */

import { httpAddresses } from '../../base/address.ts';
import { hasDatabase } from '../../migrate/migrate.ts';
import { identityKey } from '../../node/cluster/identity/identity.ts';
import { NO_CLUSTER, storedAffiliation } from '../../node/cluster/state/state-store.ts';
import { storedTopology } from '../../node/cluster/topology/topology-storage.ts';
import type { ClusterId, Introduction } from '../../ports/cluster-check.ts';
import type { Log } from '../../ports/log.ts';
import type { Storage } from '../../ports/storage.ts';
import { machineCountOf } from '../../ring/machines.ts';
import { META_PREFIX } from '../../rows/key.ts';
import type { MemberAddress } from '../../topology/addresses.ts';
import { isReplaced } from '../../topology/replacements.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { VERSION } from '../version.ts';
import { isBootstrapNode, knownAddresses, mustBootstrapAgain } from './bootstrap-again.ts';
import { checkDefaultPolicy } from './default-policy.ts';
import {
  bootstrapMismatches,
  copiedIdentity,
  copyIdentity,
  DATA_FORMAT,
  ensureIdentity,
  identityMismatches,
  type MembersFile,
  raiseFormat,
  readIdentity,
  readMembersFile,
  recordFirstAddress,
  replaceFirstRing,
  SLOT_RECORDS_FORMAT,
  writeIdentity,
  writeMembersFile,
} from './identity-file.ts';
import {
  type JoinConfig,
  JoinDeferredError,
  type JoinTimes,
  joinCluster,
  notMember,
  type PeerTlsMode,
  topologyWarnings,
} from './joining.ts';
import { type MemberAnswer, queryMembers } from './member-query.ts';
import { checkMove } from './own-address.ts';
import {
  checkOwnCluster,
  clusterIdOf,
  foreignDirectoryError,
  latestAnswer,
  ownAnswers,
  storedIntroduction,
} from './own-cluster.ts';
import { awaitReplacement, MustRejoin, rejoinObstacleOf } from './rejoining.ts';
import { standaloneProblem } from './standalone.ts';
import { StartError } from './start-error.ts';

export interface FindTopologyOptions {
  readonly config: JoinConfig;
  readonly storage: Storage;
  readonly log: Log;
  /** True if the node has a data directory. */
  readonly hasDirectory: boolean;
  /** See `PeerTlsMode`. */
  readonly tlsMode?: PeerTlsMode;
  /** See `listenForFormerMembers`. */
  readonly formerMembers?: Promise<readonly string[]> | undefined;
  /** For tests. */
  readonly times?: JoinTimes;
}

export interface KnownTopology {
  /** Undefined for the bootstrap topology of the configuration. */
  readonly topology: Topology | undefined;
  /** The cluster from which a node without data has got its topology, if that has an id. */
  readonly clusterId?: ClusterId | undefined;
  /** Where other members say that they listen. */
  readonly presentAddresses: readonly MemberAddress[];
}

/** The options, and what the node's own disk says. */
interface Search extends FindTopologyOptions {
  readonly own: Introduction;
  readonly stored: Topology | undefined;
  readonly saved: MembersFile | undefined;
  /** The HTTP addresses of the former members that have dialled this node. */
  readonly callers: readonly string[];
}

/**
 * @throws MustRejoin if the cluster has replaced the node; StartError if it is no longer a member otherwise, has the directory of another cluster or the id of a running node,
 *   is standalone but has peers, cannot join, or fails `checkDefaultPolicy`
 */
export async function findTopology(options: FindTopologyOptions): Promise<KnownTopology> {
  const { config, storage, log, hasDirectory } = options;
  const problem = hasDirectory ? standaloneProblem(config) : undefined;
  if (problem !== undefined) throw new StartError(EXIT.config, problem);
  const { topology: stored } = storedTopology(storage);
  if (hasDirectory) restoreIdentity(config, storage, stored, log);
  const saved = hasDirectory ? readMembersFile(config) : undefined;
  if (stored !== undefined && !stored.has(config.nodeId)) {
    // The node has dropped its logs with that epoch, so it cannot resume even if the operator cancels its replacement.
    if (isReplaced(stored, config.nodeId))
      await awaitReplacement(config, storedIntroduction(storage), stored, knownAddresses(config, saved), log);
    throw notMember(config, stored);
  }
  // A node that has lost only its `members.json` has listened too, and needs no caller.
  const listening = stored === undefined ? options.formerMembers : options.formerMembers?.catch(() => []);
  const callers = (await listening) ?? [];
  const search: Search = { ...options, own: storedIntroduction(storage), stored, saved, callers };
  const known = (await mustJoin(search)) ? await join(search) : await resume(search);
  const { topology } = known;
  if (hasDirectory) {
    ensureIdentity(config, topology);
    raiseFormat(config, log);
    try {
      recordFirstAddress(config);
      await copyIdentity(config, storage);
    } catch (error) {
      // A full disk is reported elsewhere, and the copy is retried at the next start.
      log.write('warn', 'identity-not-copied', { reason: String(error) });
    }
  }
  if (topology === undefined) return known;
  for (const warning of topologyWarnings(config, topology)) log.write('warn', 'config-warning', { warning });
  if (hasDirectory) writeMembersFile(config, topology);
  return known;
}

async function mustJoin({ config, log, stored, saved, callers, times = {} }: Search): Promise<boolean> {
  if (stored !== undefined) return false;
  if (callers.length > 0) return true;
  if (saved === undefined) return config.join.length > 0;
  // Members without an HTTP port send the topology over peer connections, but a sole bootstrap node knows no peers.
  const canAsk = knownAddresses(config, saved).length > 0 || config.members.length === 1;
  if (config.join.length === 0 && (saved.epoch === 1 || !canAsk)) return false;
  return !(isBootstrapNode(config, saved) && (await mustBootstrapAgain(config, saved, log, times)));
}

/** Asks members until one supplies a topology that has this node. */
async function join(search: Search): Promise<KnownTopology> {
  const { config, log, own, saved, tlsMode, times, callers } = search;
  const addresses = saved === undefined ? config.join : knownAddresses(config, saved);
  const checkCluster = async (answer: MemberAnswer): Promise<void> => {
    checkJoinedCluster(search, answer);
    if (isReplaced(answer.topology, config.nodeId)) {
      const obstacle = rejoinObstacleOf(answer, config.nodeId);
      if (obstacle !== undefined)
        throw new JoinDeferredError(`the cluster has replaced this node, which waits for ${obstacle}`);
      if (own.kind !== 'empty') throw new MustRejoin(answer.topology);
    } else if (config.join.length === 0 && !answer.topology.has(config.nodeId))
      throw notMember(config, answer.topology);
    await checkDefaultPolicy({ ...search, topology: answer.topology, addresses: [answer.address] });
  };
  const joining = { ...config, join: [...callers, ...addresses] };
  const answer = await joinCluster(joining, log, { ...times, tlsMode, checkCluster });
  const { topology, introduction, presentAddresses } = answer;
  return { topology, clusterId: clusterIdOf(introduction), presentAddresses };
}

/**
 * Checks that a node with data does not carry it into another cluster. Such a node joins only if it has been alone, or if its
 * cluster is in epoch 1, which is not stored.
 *
 * @throws StartError; Error if another member may know better
 */
function checkJoinedCluster({ config, own, saved }: Search, answer: MemberAnswer): void {
  const { introduction, topology, node } = answer;
  if (own.kind === 'empty') return;
  const wasAlone = saved !== undefined && machineCountOf(saved.members) < 2;
  if (own.kind === 'member' && introduction.kind !== 'member' && !wasAlone)
    throw new Error('it does not know the id of its cluster yet');
  const isOwn =
    own.kind === 'member'
      ? own.clusterId === clusterIdOf(introduction)
      : !wasAlone && topology.has(config.nodeId) && (introduction.kind !== 'member' || topology.epoch === 1);
  if (!isOwn) throw foreignDirectoryError(config, own, introduction, [node]);
}

/** Starts from the node's own disk or configuration, unless a member that is up knows a later epoch. */
async function resume(search: Search): Promise<KnownTopology> {
  const { config, hasDirectory, own, stored, saved } = search;
  // Skip the check if the topology was lost with a quarantined database: the rows are gone too.
  if (stored === undefined && hasDirectory && (saved?.epoch ?? 0) <= 1 && config.join.length === 0)
    checkBootstrap(config, search.storage);
  const addresses = [...knownAddresses(config, saved), ...httpAddresses(stored?.members ?? [])];
  const result = await queryMembers(config, addresses);
  await checkOwnCluster(config, own, result);
  const answers = ownAnswers(own, result.answers);
  const latest = latestAnswer(answers, stored?.epoch ?? 1);
  let topology = latest?.topology ?? stored;
  if (topology !== undefined && isReplaced(topology, config.nodeId))
    topology = await awaitReplacement(config, own, topology, addresses, search.log);
  await checkDefaultPolicy({ ...search, topology, addresses });
  if (topology !== undefined) {
    if (!topology.has(config.nodeId)) throw notMember(config, topology);
    const isReached = own.kind === 'empty' && answers.some(({ live }) => live.includes(config.nodeId));
    await checkMove(config, topology, isReached);
  }
  const presentAddresses = answers.flatMap((answer) => answer.presentAddresses);
  return { topology, clusterId: latest && clusterIdOf(latest.introduction), presentAddresses };
}

/**
 * Checks a directory's identity before its database is opened.
 *
 * @throws StartError if it belongs to another node or cluster, or was written by a later release
 */
export function checkIdentity(config: NodeConfig): void {
  const found = readIdentity(config);
  if (found === undefined) {
    // The database holds a copy of the identity, but the memory engine would not open it.
    if (config.storage.engine !== 'memory' || !hasDatabase(config.dataDir)) return;
    throw identityMismatchError(config, ['there is a database, and storage.engine is now "memory"']);
  }
  if (!(found.format <= DATA_FORMAT)) throw laterFormatError(config, found.format);
  const mismatches = identityMismatches(config);
  if (mismatches.length > 0) throw identityMismatchError(config, mismatches);
}

/**
 * Restores a damaged or missing `identity.json` beside a used database. It comes from the copy in the
 * database or, for an earlier release's data, from the configuration, unless the database contradicts it.
 *
 * @throws StartError if the database belongs to another node or cluster
 */
function restoreIdentity(config: NodeConfig, storage: Storage, stored: Topology | undefined, log: Log): void {
  if (readIdentity(config) !== undefined || storage.get(identityKey) === undefined) return;
  const copy = copiedIdentity(storage);
  if (copy !== undefined && !(copy.format <= DATA_FORMAT)) throw laterFormatError(config, copy.format);
  const mismatches = identityMismatches(config, copy);
  // A node stores a record for every peer but none for itself (`src/node/cluster/identity/peer-records.ts`).
  if (storage.get(`${META_PREFIX}peer${config.nodeId}`) !== undefined) {
    mismatches.push(`nodeId is now "${config.nodeId}", which this data records as a different member`);
  }
  if (mismatches.length > 0) throw identityMismatchError(config, mismatches);
  if (copy === undefined) ensureIdentity(config, stored, false);
  // The rows of format 1 were converted when the database was opened.
  else writeIdentity(config, { ...copy, format: Math.max(copy.format, SLOT_RECORDS_FORMAT) });
  const from = copy === undefined ? 'the configuration' : 'its copy in the database';
  log.write('warn', 'identity-restored', {
    from,
    meaning: `identity.json in ${config.dataDir} was damaged or missing, as after a power loss; it was restored from ${from}`,
  });
}

/**
 * Checks that the configuration still describes the ring of the directory. It may change while the node has only waited
 * for its cluster to be founded, which is the remedy for a listed member that never starts.
 *
 * @throws StartError
 */
function checkBootstrap(config: NodeConfig, storage: Storage): void {
  const mismatches = bootstrapMismatches(config);
  if (mismatches.length === 0) return;
  const hasOnlyWaited =
    storedAffiliation(storage) === NO_CLUSTER && readIdentity(config)!.clusterId === undefined;
  if (!hasOnlyWaited) throw identityMismatchError(config, mismatches);
  replaceFirstRing(config);
}

function laterFormatError({ dataDir }: NodeConfig, format: number): StartError {
  return new StartError(
    EXIT.failed,
    [
      `The data in ${dataDir} has format ${format}, and this release, ${VERSION}, knows format ${DATA_FORMAT} and earlier ones:`,
      '  a later release wrote it, and this one would misread it. Nothing was changed.',
      'Start that release again; or empty this directory, and the node rebuilds from its peers.',
    ].join('\n'),
  );
}

function identityMismatchError({ dataDir }: NodeConfig, mismatches: readonly string[]): StartError {
  return new StartError(
    EXIT.failed,
    [
      `The data in ${dataDir} was written by another node, or with another ring:`,
      ...mismatches.map((fault) => `  ${fault}`),
      'Keys would map to the wrong nodes. Restore the configuration, or set another dataDir. To add a node to a',
      'cluster, start it with join; to decommission one, use "dure node leave".',
    ].join('\n'),
  );
}

/** Returns the number of replicas per row, as far as it is known before the database is open. */
export function replicasBeforeOpen(config: NodeConfig, hasDirectory: boolean): number {
  const { replicas, members, join } = config;
  const saved = hasDirectory ? readMembersFile(config)?.replicas : undefined;
  return saved ?? (join.length > 0 ? replicas : Math.min(replicas, members.length));
}

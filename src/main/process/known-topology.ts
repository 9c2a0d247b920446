/**
 * Determines the topology with which a node starts: the stored one, one from another member, or the bootstrap
 * topology of its configuration.
 *
 * | Stored topology | `join` | The node starts with |
 * |---|---|---|
 * | present | any | the stored one, or a later one from another member |
 * | none | set | the topology in which the cluster accepts it, unless it bootstraps again (`bootstrap-again.ts`) |
 * | none | not set | the bootstrap topology, or a later one from another member |
 *
 * A node that lost its database after a membership change (as `members.json` shows) does not fall back to the
 * bootstrap topology. Otherwise a node that had bootstrapped alone would serve as a second cluster beside the
 * real one.
 */

import { existsSync } from 'node:fs';
import { storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { hasLevelDb } from '../../adapters/storage/leveldb/database.ts';
import { httpAddresses } from '../../base/address.ts';
import { identityKey } from '../../node/cluster/identity/identity.ts';
import { storedTopology } from '../../node/cluster/topology/topology-storage.ts';
import type { Log } from '../../ports/log.ts';
import type { Storage } from '../../ports/storage.ts';
import { META_PREFIX } from '../../rows/key.ts';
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
  raiseFormat,
  readIdentity,
  readMembersFile,
  SLOT_RECORDS_FORMAT,
  writeIdentity,
  writeMembersFile,
} from './identity-file.ts';
import {
  checkAddress,
  type JoinConfig,
  type JoinTimes,
  joinCluster,
  notMember,
  type PeerTlsMode,
  queryTopology,
  recoverTopology,
  topologyWarnings,
} from './joining.ts';
import { StartError } from './start-error.ts';

export interface FindTopologyOptions {
  readonly config: JoinConfig;
  readonly storage: Storage;
  readonly log: Log;
  /** True if the node has a data directory. */
  readonly hasDirectory: boolean;
  /** See `PeerTlsMode`. */
  readonly tlsMode?: PeerTlsMode;
  /** For tests. */
  readonly times?: JoinTimes;
}

/**
 * Returns the topology to start with, or undefined for the bootstrap topology of the configuration.
 *
 * @throws StartError if the node is no longer a member, is registered at another address, cannot join, or fails
 *   `checkDefaultPolicy`
 */
export async function findTopology({
  config,
  storage,
  log,
  hasDirectory,
  tlsMode,
  times = {},
}: FindTopologyOptions): Promise<Topology | undefined> {
  const { topology: stored } = storedTopology(storage);
  if (hasDirectory) restoreIdentity(config, storage, stored, log);
  if (stored !== undefined && !stored.has(config.nodeId)) throw notMember(config, stored);
  let known: Topology | undefined;
  const saved = hasDirectory ? readMembersFile(config) : undefined;
  const checkPolicy = (topology: Topology | undefined, addresses: readonly string[]): Promise<void> =>
    checkDefaultPolicy({ config, storage, hasDirectory, topology, addresses });
  if (stored === undefined && config.join.length > 0) {
    const mayBootstrap = saved !== undefined && isBootstrapNode(config, saved);
    if (!mayBootstrap || !(await mustBootstrapAgain(config, saved, log, times))) {
      // The member that has prevented a bootstrap need not be in `join`.
      const join = mayBootstrap ? knownAddresses(config, saved) : config.join;
      const checkCluster = (topology: Topology, address: string) => checkPolicy(topology, [address]);
      known = await joinCluster({ ...config, join }, log, { ...times, tlsMode, checkCluster });
    } else await checkPolicy(undefined, []);
    if (hasDirectory) ensureIdentity(config, known);
  } else {
    // Skip the check if the topology was lost with a quarantined database: the rows are gone too.
    if (stored === undefined && hasDirectory && (saved?.epoch ?? 0) <= 1) checkBootstrap(config);
    if (hasDirectory) ensureIdentity(config, stored);
    const addresses = [
      ...config.join,
      ...httpAddresses((stored ?? config).members),
      ...(saved?.members.map(({ http }) => http) ?? []),
    ];
    const dialled = addresses.filter(isDialable);
    // Members without an HTTP port send the topology over peer connections, but a sole bootstrap node knows
    // no peers.
    const canAsk = dialled.length > 0 || config.members.length === 1;
    if (stored === undefined && (saved?.epoch ?? 0) > 1 && canAsk) {
      const isEphemeral = config.storage.engine === 'memory';
      known = await recoverTopology(config, dialled, saved!.epoch, isEphemeral, log, times);
    } else known = (await queryTopology(config, dialled, stored?.epoch ?? 1)).latest ?? stored;
    await checkPolicy(known, dialled);
  }
  if (hasDirectory) {
    raiseFormat(config, log);
    await copyIdentity(config, storage).catch((error: unknown) => logCopyFailure(error, log));
  }
  if (known === undefined) return undefined;
  if (!known.has(config.nodeId)) throw notMember(config, known);
  checkAddress(config, known);
  for (const warning of topologyWarnings(config, known)) log.write('warn', 'config-warning', { warning });
  if (hasDirectory) writeMembersFile(config, known);
  return known;
}

/** Returns false for the address of a member that has no HTTP port. */
function isDialable(address: string): boolean {
  return address !== '' && !address.endsWith(':0');
}

/** Only logs the failure: a full disk is reported elsewhere, and the copy is retried at the next start. */
function logCopyFailure(error: unknown, log: Log): void {
  log.write('warn', 'identity-not-copied', { reason: String(error) });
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
    const hasDatabase = existsSync(storeDirectory(config.dataDir)) || hasLevelDb(config.dataDir);
    if (config.storage.engine !== 'memory' || !hasDatabase) return;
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

/** @throws StartError */
function checkBootstrap(config: NodeConfig): void {
  const mismatches = bootstrapMismatches(config);
  if (mismatches.length > 0) throw identityMismatchError(config, mismatches);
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

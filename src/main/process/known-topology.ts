/**
 * Which epoch of the topology a node starts with: what its disk remembers, what the others tell, or, for a cluster
 * that is as it was founded, what the configuration says.
 *
 * | On the disk | `join` | It starts with |
 * |---|---|---|
 * | an epoch | | that one, or a later one that another member tells |
 * | nothing | set | the one in which the cluster takes it in |
 * | nothing | not set | the founding one of its configuration, or a later one that another member tells |
 *
 * A node that lost its disk after the cluster had changed (`members.json` tells) does not go back to the founding
 * epoch by itself: whoever founded a cluster alone would serve alone again, beside the one that is there.
 */

import { existsSync } from 'node:fs';
import { storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { hasLevelDb } from '../../adapters/storage/leveldb/database.ts';
import { identityKey } from '../../node/shared/identity.ts';
import { storedTopology } from '../../node/topology/topology-note.ts';
import type { Log } from '../../ports/log.ts';
import type { Storage } from '../../ports/storage.ts';
import { META_PREFIX } from '../../rows/key.ts';
import type { Topology } from '../../topology/topology.ts';
import { EXIT } from '../common/exit-codes.ts';
import { addressWords } from '../common/http-call.ts';
import { StartError } from '../common/start-error.ts';
import type { NodeConfig } from '../config/config.ts';
import { VERSION } from '../version.ts';
import {
  copiedIdentity,
  copyIdentity,
  DATA_FORMAT,
  foundingFaults,
  identityFaults,
  markIdentity,
  notedMembers,
  noteMembers,
  readIdentity,
  writeIdentity,
} from './identity-file.ts';
import {
  type Asking,
  askForLost,
  askForNews,
  checkAddress,
  httpAddresses,
  type JoinTimes,
  joinCluster,
  notMember,
  type PeerSpeech,
  topologyWarnings,
} from './joining.ts';

export interface KnownParts {
  readonly config: Asking;
  readonly storage: Storage;
  readonly log: Log;
  /** The node has a directory of its own. */
  readonly hasDirectory: boolean;
  /** See `PeerSpeech`. */
  readonly speaks?: PeerSpeech;
  /** For tests. */
  readonly times?: JoinTimes;
}

/**
 * @returns the epoch to start with; undefined for the founding one of the configuration
 * @throws StartError for a node that is no member any more, or is known at another address; or that nobody takes in
 */
export async function findTopology({
  config,
  storage,
  log,
  hasDirectory,
  speaks,
  times = {},
}: KnownParts): Promise<Topology | undefined> {
  const { topology: stored } = storedTopology(storage);
  if (hasDirectory) restoreIdentity(config, storage, stored, log);
  if (stored !== undefined && !stored.has(config.nodeId)) throw notMember(config, stored);
  let known: Topology | undefined;
  if (stored === undefined && config.join.length > 0) {
    known = await joinCluster(config, log, { ...times, speaks });
    if (hasDirectory) markIdentity(config, known);
  } else {
    const noted = hasDirectory ? notedMembers(config) : undefined;
    // A database that was set aside took the topology with it: then its rows are gone from here as well.
    if (stored === undefined && hasDirectory && (noted?.epoch ?? 0) <= 1) checkFounding(config);
    if (hasDirectory) markIdentity(config, stored);
    const founders = config.members.map(({ host, httpPort }) => addressWords(host, httpPort));
    const addresses = [
      ...config.join,
      ...(stored === undefined ? founders : httpAddresses(stored)),
      ...(noted?.members.map(({ http }) => http) ?? []),
    ];
    const dialled = addresses.filter(isDialled);
    // Members without HTTP tell through their pipes; a founder who was alone has none.
    const canAsk = dialled.length > 0 || config.members.length === 1;
    if (stored === undefined && (noted?.epoch ?? 0) > 1 && canAsk) {
      const isFleeting = config.storage.engine === 'memory';
      known = await askForLost(config, dialled, noted!.epoch, isFleeting, log, times);
    } else known = (await askForNews(config, dialled, stored?.epoch ?? 1)).latest ?? stored;
  }
  if (hasDirectory) await copyIdentity(config, storage).catch((error: unknown) => notCopied(error, log));
  if (known === undefined) return undefined;
  if (!known.has(config.nodeId)) throw notMember(config, known);
  checkAddress(config, known);
  for (const warning of topologyWarnings(config, known)) log.write('warn', 'config-warning', { warning });
  if (hasDirectory) noteMembers(config, known);
  return known;
}

/** Not that of a member without a port for HTTP. */
function isDialled(address: string): boolean {
  return address !== '' && !address.endsWith(':0');
}

/** A disk that is full is told by others, and the copy can be made at the next start. */
function notCopied(error: unknown, log: Log): void {
  log.write('warn', 'identity-not-copied', { reason: String(error) });
}

/**
 * Checks a directory before its database is opened.
 * @throws StartError for one of another node or another cluster, or of a later release
 */
export function checkIdentity(config: NodeConfig): void {
  const found = readIdentity(config);
  if (found === undefined) {
    // The database will say whose it is; the memory engine would not look at it.
    const hasDatabase = existsSync(storeDirectory(config.dataDir)) || hasLevelDb(config.dataDir);
    if (config.storage.engine !== 'memory' || !hasDatabase) return;
    throw anotherRing(config, ['there is a database, and storage.engine is now "memory"']);
  }
  if (!(found.format <= DATA_FORMAT)) throw laterFormat(config, found.format);
  const faults = identityFaults(config);
  if (faults.length > 0) throw anotherRing(config, faults);
}

/**
 * A database that was in use, and no word beside it of whose it is: `identity.json` is damaged or gone. Its copy in the
 * database says so, or, for data of an earlier release, this configuration, if nothing in the database speaks against it.
 * @throws StartError when it is the database of another node or cluster
 */
function restoreIdentity(config: NodeConfig, storage: Storage, stored: Topology | undefined, log: Log): void {
  if (readIdentity(config) !== undefined || storage.get(identityKey) === undefined) return;
  const copy = copiedIdentity(storage);
  if (copy !== undefined && !(copy.format <= DATA_FORMAT)) throw laterFormat(config, copy.format);
  const faults = identityFaults(config, copy);
  // A node keeps a note of each other member, and none of itself (`src/node/shared/peer-records.ts`).
  if (storage.get(`${META_PREFIX}peer${config.nodeId}`) !== undefined) {
    faults.push(`nodeId is now "${config.nodeId}", which this data records as a different member`);
  }
  if (faults.length > 0) throw anotherRing(config, faults);
  if (copy === undefined) markIdentity(config, stored);
  else writeIdentity(config, copy);
  const from = copy === undefined ? 'the configuration' : 'its copy in the database';
  log.write('warn', 'identity-restored', {
    from,
    meaning: `identity.json in ${config.dataDir} was damaged or missing, as after a power loss; it was restored from ${from}`,
  });
}

/** @throws StartError */
function checkFounding(config: NodeConfig): void {
  const faults = foundingFaults(config);
  if (faults.length > 0) throw anotherRing(config, faults);
}

function laterFormat({ dataDir }: NodeConfig, format: number): StartError {
  return new StartError(
    EXIT.failed,
    [
      `The data in ${dataDir} has format ${format}, and this release, ${VERSION}, knows format ${DATA_FORMAT} and earlier ones:`,
      '  a later release wrote it, and this one would misread it. Nothing was changed.',
      'Start that release again; or empty this directory, and the node rebuilds from its peers.',
    ].join('\n'),
  );
}

function anotherRing({ dataDir }: NodeConfig, faults: readonly string[]): StartError {
  return new StartError(
    EXIT.failed,
    [
      `The data in ${dataDir} was written by another node, or with another ring:`,
      ...faults.map((fault) => `  ${fault}`),
      'Keys would map to the wrong nodes. Restore the configuration, or set another dataDir. To add a node to a',
      'cluster, start it with join; to decommission one, use "dure node leave".',
    ].join('\n'),
  );
}

/** N, as far as it can be told before the database is open: how many replicas a row has. */
export function replicasBefore(config: NodeConfig, hasDirectory: boolean): number {
  const { replicas, members, join } = config;
  const noted = hasDirectory ? notedMembers(config)?.replicas : undefined;
  return noted ?? (join.length > 0 ? replicas : Math.min(replicas, members.length));
}

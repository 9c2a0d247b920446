/**
 * The files that identify a data directory: `identity.json`, written on first use, and `members.json`, which
 * lists the last known members.
 *
 * Starting a node on another node's data, or with a different ring, would silently make rows unreachable. A
 * directory is therefore opened only by the node and cluster that created it.
 *
 * The configuration defines the members only until the first membership change. After that, the topology in
 * the database is authoritative, and `members.json` is a copy of its addresses in case the database becomes
 * unreadable. Conversely, the database holds a copy of `identity.json` in case that file is damaged or
 * missing.
 */

import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import { addressOf, formatAddress, type NodeAddress } from '../../base/address.ts';
import type { ByteString } from '../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../base/checksummed-record.ts';
import { CodedError } from '../../base/errors.ts';
import { promised } from '../../http/promised.ts';
import type { SealDirectory } from '../../migrate/migrate.ts';
import type { ClusterId } from '../../ports/cluster-check.ts';
import type { Log } from '../../ports/log.ts';
import type { Storage } from '../../ports/storage.ts';
import { META_PREFIX } from '../../rows/key.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeConfig } from '../config/config.ts';
import { VERSION } from '../version.ts';

/**
 * The format version of a data directory, covering its rows, metadata records and files. A release that
 * writes something its predecessor would misread increments it, reads both formats, and stores the new number
 * before it writes anything of that kind. A directory with a later format is not opened.
 *
 * In format 1, rows are in a LevelDB database (`src/migrate/` converts it). In format 4, the WAL may hold references
 * (`src/engine/wal-format.ts`), and strings may be chunked (`src/rows/chunked-string.ts`). In format 5, the database holds
 * the cluster state, which release 0.5.0 would ignore, and so honour revoked permissions.
 */
export const DATA_FORMAT = 5;

/** The format of 0.4.0. It needs no conversion, because the later formats only add to it. */
export const LOG_FORMAT = 3;

/** The format with a consensus record for each slot (`src/migrate/online/format-2/` converts it). */
export const SLOT_RECORDS_FORMAT = 2;

/** The disk engine's name in `identity.json`. */
const storedDiskEngine = 'classic-level';

export interface IdentityFile {
  readonly format: number;
  readonly nodeId: string;
  readonly clusterName: string;
  /** A copy for operators and tools; the database is authoritative. */
  readonly clusterId?: ClusterId;
  readonly engine: string;
  readonly partitions: number;
  readonly replicas: number;
  /** `id weight zone` of each member, sorted: the inputs of placement. */
  readonly members: readonly string[];
  /** See `first-table.ts`. Absent before 0.4.0. */
  readonly firstTable?: 'released' | 'compact';
  /** The release that created the directory. Absent before 0.3.0. */
  readonly createdBy?: string;
  /** Where the node listened when release 0.6.0 or later first ran on the directory (`own-address.ts`). */
  readonly firstAddress?: NodeAddress;
}

/** The key of the copy in the database. */
const copyKey: ByteString = `${META_PREFIX}directory`;

function pathOf({ dataDir }: Pick<NodeConfig, 'dataDir'>): string {
  return join(dataDir, 'identity.json');
}

/** Reads `identity.json`. Returns undefined if it is missing, empty, truncated or otherwise invalid. */
export function readIdentity(config: Pick<NodeConfig, 'dataDir'>): IdentityFile | undefined {
  return identityIn(textOf(pathOf(config)) ?? '');
}

function identityIn(text: string): IdentityFile | undefined {
  let file: Partial<IdentityFile> | null;
  try {
    file = JSON.parse(text) as Partial<IdentityFile> | null;
  } catch {
    return undefined;
  }
  if (typeof file !== 'object' || file?.format === undefined) return undefined;
  // The fields of a later format are not validated.
  const isValid =
    !(file.format <= DATA_FORMAT) ||
    ([file.nodeId, file.clusterName, file.engine].every((word) => typeof word === 'string') &&
      [file.partitions, file.replicas].every(Number.isInteger) &&
      Array.isArray(file.members));
  return isValid ? (file as IdentityFile) : undefined;
}

function textOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

function textFor(value: unknown): string {
  return `${JSON.stringify(value, undefined, 2)}\n`;
}

/** Returns a directory's format, or undefined if it is new or its identity is unreadable. */
export function dataFormat(config: NodeConfig): number | undefined {
  return readIdentity(config)?.format;
}

/**
 * Checks a data directory's identity against the configuration.
 *
 * @param found the identity; by default it is read from the file
 * @returns one message for each mismatch; none if the identity matches or is unknown
 */
export function identityMismatches(
  config: NodeConfig,
  found: IdentityFile | undefined = readIdentity(config),
): string[] {
  if (found === undefined) return [];
  const mismatches: string[] = [];
  compare(mismatches, 'nodeId', found.nodeId, config.nodeId);
  compare(mismatches, 'clusterName', found.clusterName, config.clusterName);
  const engine = found.engine === storedDiskEngine ? 'disk' : found.engine;
  compare(mismatches, 'storage.engine', engine, config.storage.engine);
  // A joining node takes the partition count from the cluster.
  if (config.join.length === 0) compare(mismatches, 'partitions', found.partitions, config.partitions);
  return mismatches;
}

/**
 * Checks that the configuration still yields the ring by which the rows were placed. Applies to a directory
 * without a stored topology. Returns the mismatches.
 */
export function bootstrapMismatches(config: NodeConfig): string[] {
  const found = readIdentity(config);
  // The memory engine keeps no rows across restarts, so the earlier placement is irrelevant.
  if (found === undefined || config.storage.engine === 'memory') return [];
  const mismatches: string[] = [];
  compare(mismatches, 'replicas', found.replicas, config.replicas);
  const was = found.members ?? [];
  const is = placedBy(config);
  for (const member of was) {
    if (!is.includes(member))
      mismatches.push(`members had "${member}" (id, weight, zone), which is now missing`);
  }
  for (const member of is) {
    if (!was.includes(member))
      mismatches.push(`members now have "${member}" (id, weight, zone), which is new`);
  }
  return mismatches;
}

function compare(mismatches: string[], setting: string, was: unknown, is: unknown): void {
  if (was !== is) mismatches.push(`${setting} was ${JSON.stringify(was)} and is now ${JSON.stringify(is)}`);
}

function placedBy({ members, sites }: NodeConfig): string[] {
  const inSite = (name: string | undefined): string => {
    const at = sites.findIndex((site) => site.name === name);
    return at < 0 ? '' : ` in ${sites[at]!.role} site ${name}, number ${at + 1}`;
  };
  return members.map(({ id, weight, zone, site }) => `${id} ${weight} ${zone}${inSite(site)}`).sort();
}

/**
 * Writes `identity.json` if it is missing or damaged.
 *
 * @param topology the cluster's topology, if it is not the bootstrap topology of this configuration
 * @param isNew false if the directory has data of an unknown release
 */
export function ensureIdentity(config: NodeConfig, topology: Topology | undefined, isNew = true): void {
  if (readIdentity(config) !== undefined) return;
  writeIdentity(config, {
    format: isNew ? DATA_FORMAT : SLOT_RECORDS_FORMAT,
    nodeId: config.nodeId,
    clusterName: config.clusterName,
    engine: config.storage.engine === 'disk' ? storedDiskEngine : config.storage.engine,
    partitions: topology?.partitionCount ?? config.partitions,
    replicas: topology?.read.replicaCount ?? config.replicas,
    members: placedBy(config),
    ...(isNew ? { firstTable: 'compact', createdBy: VERSION } : {}),
    firstAddress: addressOf(config.self),
  });
}

/** Makes `identity.json` describe the ring of this configuration. Only for a directory that has never been in a cluster. */
export function replaceFirstRing(config: NodeConfig): void {
  const identity = readIdentity(config)!;
  writeIdentity(config, { ...identity, replicas: config.replicas, members: placedBy(config) });
}

/** Adds `firstAddress` to the identity of an earlier release. @throws on a failed write */
export function recordFirstAddress(config: NodeConfig): void {
  const identity = readIdentity(config)!;
  if (identity.firstAddress === undefined)
    writeIdentity(config, { ...identity, firstAddress: addressOf(config.self) });
}

export function writeIdentity(config: Pick<NodeConfig, 'dataDir'>, identity: IdentityFile): void {
  // The memory engine stores nothing that an earlier release would misread.
  const format = identity.engine === 'memory' ? 1 : identity.format;
  writeDurably(pathOf(config), textFor({ ...identity, format }));
}

export function deleteIdentity(config: Pick<NodeConfig, 'dataDir'>): void {
  rmSync(pathOf(config), { force: true });
}

/** Reads the copy in the database. Returns undefined if it is damaged, or missing as in earlier releases. */
export function copiedIdentity(storage: Storage): IdentityFile | undefined {
  try {
    const body = verifiedBody(storage.get(copyKey) ?? new Uint8Array());
    return body === undefined ? undefined : identityIn(Buffer.from(body).toString());
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return undefined;
    throw error;
  }
}

/** Copies the identity into the database, if the copy differs. @throws CodedError */
export async function copyIdentity(config: NodeConfig, storage: Storage): Promise<void> {
  const text = textFor(readIdentity(config));
  if (!storage.durable || text === textFor(copiedIdentity(storage))) return;
  const value = withChecksum(Buffer.from(text));
  await promised((done) => storage.write([{ key: copyKey, value }], 'always', done));
}

/** Returns the function that raises a directory from format 2, or undefined if it has another format. */
export function directorySealer(config: NodeConfig, storage: Storage): SealDirectory | undefined {
  if (dataFormat(config) !== SLOT_RECORDS_FORMAT) return undefined;
  const seal = async (): Promise<void> => {
    writeIdentity(config, { ...readIdentity(config)!, format: DATA_FORMAT });
    await copyIdentity(config, storage);
  };
  return (done) => void seal().then(() => done(), done);
}

/**
 * Makes 0.4.0 and 0.5.0 refuse a directory of their format. Call it before the node writes a row. A directory that awaits its
 * conversion keeps its format until `directorySealer` raises that.
 * @throws on a failed write
 */
export function raiseFormat(config: NodeConfig, log: Log): void {
  const identity = readIdentity(config);
  if (identity === undefined || identity.format < LOG_FORMAT || identity.format >= DATA_FORMAT) return;
  writeIdentity(config, { ...identity, format: DATA_FORMAT });
  log.write('info', 'data-format-raised', { dataFormat: DATA_FORMAT });
}

/** Records the cluster's id. A failure is only logged, and the next start tries again. */
export function recordClusterId(config: NodeConfig, storage: Storage, clusterId: ClusterId, log: Log): void {
  const record = async (): Promise<void> => {
    const identity = readIdentity(config);
    if (identity === undefined || !storage.durable || identity.clusterId === clusterId) return;
    writeIdentity(config, { ...identity, clusterId });
    await copyIdentity(config, storage);
  };
  record().catch((error: unknown) => log.write('warn', 'identity-not-copied', { reason: String(error) }));
}

/** The last known members. Advisory: the database is authoritative. */
export interface MembersFile {
  readonly format: 1;
  /** The release that last ran on the directory. Absent before 0.6.0; see `default-policy.ts`. */
  readonly writtenBy?: string;
  readonly epoch: number;
  /** The number of replicas of each row. */
  readonly replicas: number;
  readonly members: readonly { readonly id: string; readonly http: string }[];
}

/** Writes `members.json`, if it has changed. */
export function writeMembersFile({ dataDir }: NodeConfig, { epoch, read, members }: Topology): void {
  const file: MembersFile = {
    format: 1,
    writtenBy: VERSION,
    epoch,
    replicas: read.siteListLength,
    members: members.map(({ id, host, httpPort }) => ({
      id,
      http: httpPort === 0 ? '' : formatAddress(host, httpPort),
    })),
  };
  const path = join(dataDir, 'members.json');
  const text = textFor(file);
  if (text !== textOf(path)) writeDurably(path, text);
}

export function deleteMembersFile({ dataDir }: NodeConfig): void {
  rmSync(join(dataDir, 'members.json'), { force: true });
}

/** Reads `members.json`. Returns undefined if it is missing or invalid. */
export function readMembersFile({ dataDir }: Pick<NodeConfig, 'dataDir'>): MembersFile | undefined {
  try {
    const file = JSON.parse(textOf(join(dataDir, 'members.json')) ?? 'null') as MembersFile | null;
    const isValid = [file?.epoch, file?.replicas].every(Number.isInteger) && Array.isArray(file?.members);
    const isMember = ({ id, http }: MembersFile['members'][number]): boolean =>
      typeof id === 'string' && typeof http === 'string';
    return isValid && file!.members.every(isMember) ? file! : undefined;
  } catch {
    return undefined;
  }
}

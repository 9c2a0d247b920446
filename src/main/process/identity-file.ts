/**
 * What a data directory remembers of whose it is: `identity.json`, written when it is first used, and `members.json`,
 * who was in the cluster when it was used last.
 *
 * Starting a node on the data of another one, or with another ring than its rows were placed by, would lose sight of
 * rows without a word. So a directory is opened only by the node and for the cluster it was made for. Who the members
 * are is said by the configuration only while the cluster is as it was founded; from the first change on the topology
 * in the database counts, and `members.json` is a copy of its addresses, for the day when that cannot be read.
 *
 * The database keeps a copy of `identity.json`, for the day when that one is damaged or gone.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { sealed, unsealedBody } from '../../base/sealed-note.ts';
import type { Storage } from '../../ports/storage.ts';
import { META_PREFIX } from '../../rows/key.ts';
import type { Topology } from '../../topology/topology.ts';
import { addressWords } from '../common/http-call.ts';
import type { NodeConfig } from '../config/config.ts';

/**
 * The form of a data directory: that of its rows, its notes and its files. A release that writes what the one before
 * would misread raises it, reads both, and writes the new number when a directory is in the new form as a whole.
 * A directory of a later form is left alone.
 *
 * In form 1 rows are in a LevelDB database (`open-storage.ts` converts it).
 */
export const DATA_FORMAT = 2;

/** How the disk engine is named in a data directory. Release 0.2.0 knows no other name, and must be able to open it. */
const storedDiskEngine = 'classic-level';

export interface IdentityFile {
  readonly format: number;
  readonly nodeId: string;
  readonly clusterName: string;
  readonly engine: string;
  readonly partitions: number;
  readonly replicas: number;
  /** `id weight zone`, sorted: what placement depends on. */
  readonly members: readonly string[];
}

/** The copy in the database. */
const copyKey: ByteString = `${META_PREFIX}directory`;

function pathOf({ dataDir }: Pick<NodeConfig, 'dataDir'>): string {
  return join(dataDir, 'identity.json');
}

/** Undefined if there is none, or it is damaged: empty, cut off, or something else. */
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
  // What a later release writes is its own affair.
  const isWhole =
    !(file.format <= DATA_FORMAT) ||
    ([file.nodeId, file.clusterName, file.engine].every((word) => typeof word === 'string') &&
      [file.partitions, file.replicas].every(Number.isInteger) &&
      Array.isArray(file.members));
  return isWhole ? (file as IdentityFile) : undefined;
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

/** The form a directory is in; undefined for one that was never used, or whose mark cannot be read. */
export function dataFormat(config: NodeConfig): number | undefined {
  return readIdentity(config)?.format;
}

/**
 * Checks whose a data directory is.
 * @param found what says so; left out, its file
 * @returns what does not fit, one sentence each; none when it fits, or nothing says whose it is
 */
export function identityFaults(
  config: NodeConfig,
  found: IdentityFile | undefined = readIdentity(config),
): string[] {
  if (found === undefined) return [];
  const faults: string[] = [];
  compare(faults, 'nodeId', found.nodeId, config.nodeId);
  compare(faults, 'clusterName', found.clusterName, config.clusterName);
  const engine = found.engine === storedDiskEngine ? 'disk' : found.engine;
  compare(faults, 'storage.engine', engine, config.storage.engine);
  // Who joins is told by the cluster how many there are.
  if (config.join.length === 0) compare(faults, 'partitions', found.partitions, config.partitions);
  return faults;
}

/**
 * Checks a directory that knows no topology but that of the configuration: its rows were placed by that.
 * @returns what does not fit
 */
export function foundingFaults(config: NodeConfig): string[] {
  const found = readIdentity(config);
  // What the memory engine held is gone, and was placed by nothing that lasts.
  if (found === undefined || config.storage.engine === 'memory') return [];
  const faults: string[] = [];
  compare(faults, 'replicas', found.replicas, config.replicas);
  const was = found.members ?? [];
  const is = placedBy(config);
  for (const member of was) {
    if (!is.includes(member)) faults.push(`members had "${member}" (id, weight, zone), which is gone`);
  }
  for (const member of is) {
    if (!was.includes(member)) faults.push(`members now have "${member}" (id, weight, zone), which is new`);
  }
  return faults;
}

function compare(faults: string[], what: string, was: unknown, is: unknown): void {
  if (was !== is) faults.push(`${what} was ${JSON.stringify(was)} and is now ${JSON.stringify(is)}`);
}

function placedBy({ members }: NodeConfig): string[] {
  return members.map(({ id, weight, zone }) => `${id} ${weight} ${zone}`).sort();
}

/**
 * Marks a directory that has no mark, or a damaged one.
 * @param told the topology of the cluster, if it is not as this configuration founded it
 */
export function markIdentity(config: NodeConfig, told: Topology | undefined): void {
  if (readIdentity(config) !== undefined) return;
  writeIdentity(config, {
    nodeId: config.nodeId,
    clusterName: config.clusterName,
    engine: config.storage.engine === 'disk' ? storedDiskEngine : config.storage.engine,
    partitions: told?.partitionCount ?? config.partitions,
    replicas: told?.read.replicaCount ?? config.replicas,
    members: placedBy(config),
  });
}

/** Writes the mark of a directory whose content has the present form. */
export function writeIdentity(
  config: Pick<NodeConfig, 'dataDir'>,
  identity: Omit<IdentityFile, 'format'>,
): void {
  // Of the memory engine nothing is kept that an earlier release would misread.
  const format = identity.engine === 'memory' ? 1 : DATA_FORMAT;
  writeDurably(pathOf(config), textFor({ ...identity, format }));
}

/** The copy in the database; undefined if there is none, as in those of earlier releases, or it is damaged. */
export function copiedIdentity(storage: Storage): IdentityFile | undefined {
  try {
    const body = unsealedBody(storage.get(copyKey) ?? new Uint8Array());
    return body === undefined ? undefined : identityIn(Buffer.from(body).toString());
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return undefined;
    throw error;
  }
}

/** Copies the mark into the database, if it says something else. @throws CodedError */
export async function copyIdentity(config: NodeConfig, storage: Storage): Promise<void> {
  const text = textFor(readIdentity(config));
  if (!storage.durable || text === textFor(copiedIdentity(storage))) return;
  await new Promise<void>((resolve, reject) => {
    const value = sealed(Buffer.from(text));
    storage.write([{ key: copyKey, value }], 'always', (error) => (error ? reject(error) : resolve()));
  });
}

/** Who was in the cluster: advice, the database counts. */
export interface MembersFile {
  readonly format: 1;
  readonly epoch: number;
  /** How many replicas a row has. */
  readonly replicas: number;
  readonly members: readonly { readonly id: string; readonly http: string }[];
}

/** Notes who is in the cluster, for `notedMembers`. */
export function noteMembers({ dataDir }: NodeConfig, { epoch, read, members }: Topology): void {
  const file: MembersFile = {
    format: 1,
    epoch,
    replicas: read.listLength,
    members: members.map(({ id, host, httpPort }) => ({
      id,
      http: httpPort === 0 ? '' : addressWords(host, httpPort),
    })),
  };
  const path = join(dataDir, 'members.json');
  const text = textFor(file);
  if (text !== textOf(path)) writeDurably(path, text);
}

/** What was noted; undefined if nothing was, or it cannot be read. */
export function notedMembers({ dataDir }: Pick<NodeConfig, 'dataDir'>): MembersFile | undefined {
  try {
    const file = JSON.parse(textOf(join(dataDir, 'members.json')) ?? 'null') as MembersFile | null;
    const isGood = [file?.epoch, file?.replicas].every(Number.isInteger) && Array.isArray(file?.members);
    const isMember = ({ id, http }: MembersFile['members'][number]): boolean =>
      typeof id === 'string' && typeof http === 'string';
    return isGood && file!.members.every(isMember) ? file! : undefined;
  } catch {
    return undefined;
  }
}

/**
 * The files of `dure dev`.
 *
 * ```
 * .dure/cluster.json      each node's ports, process ID and command line; rewritten on every change
 * .dure/n1/node.yaml      a node's configuration
 * .dure/n1/data/          its data
 * .dure/peers/            the CA for peer TLS, with --insecure false
 * .dure/.gitignore        keeps the directory out of version control
 * ```
 */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { createCa, peerFilePathsOf } from '../../adapters/pki/peer-files.ts';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import { makePrivateDirectory, namesIn } from '../../adapters/storage/private-files.ts';
import type { NodeConfig } from '../config/config.ts';
import type { MemberConfig } from '../config/schema.ts';
import { readMembersFile } from '../process/identity-file.ts';

/** A node in `cluster.json`. */
export interface ClusterNode {
  readonly id: string;
  /** Absent in a cluster without sites. */
  readonly site?: string;
  /** 0 if the process could not be started. */
  readonly pid: number;
  readonly respPort: number;
  readonly peerPort: number;
  readonly httpPort: number;
  /** Path of its configuration file. */
  readonly config: string;
  /** The command line that starts this node on its own. */
  readonly argv: readonly string[];
  /** True if the node joined an existing cluster; absent for bootstrap nodes. */
  readonly joined?: boolean;
}

export interface ClusterFile {
  readonly nodes: readonly ClusterNode[];
}

/** Returns a node's data directory. */
export function dataOf(dataDir: string, id: string): string {
  return join(dataDir, id, 'data');
}

/**
 * Reads `cluster.json`, or returns undefined if there was no earlier run. If the file is corrupt or missing,
 * it is reconstructed from the nodes' directories.
 *
 * @throws Error if the file is corrupt and there are no node directories
 */
export function readClusterFile(dataDir: string): ClusterFile | undefined {
  const path = join(dataDir, 'cluster.json');
  let text: string | undefined;
  try {
    text = readFileSync(path, 'utf8');
    const file = JSON.parse(text) as ClusterFile | null;
    if (Array.isArray(file?.nodes) && file.nodes.every((node) => typeof node?.id === 'string')) return file;
  } catch (error) {
    if (!(error instanceof SyntaxError) && (error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  }
  const nodes = nodesByFolders(dataDir);
  if (nodes.length > 0) return { nodes };
  if (text === undefined) return undefined;
  throw new Error(`${path} is corrupt, and there is no node data beside it: delete it and start again`);
}

function nodesByFolders(dataDir: string): ClusterNode[] {
  const isNode = (name: string): boolean =>
    folderName.test(name) && namesIn(join(dataDir, name)).some((file) => nodeFiles.includes(file));
  const ids = namesIn(dataDir)
    .filter(isNode)
    .sort((a, b) => Number(a.slice(1)) - Number(b.slice(1)));
  const settings = ids.map((id) => settingsIn(join(dataDir, id, 'node.yaml')));
  const ports = new Map<string, Ports>();
  // Every node's files list the other members, so one intact file is enough.
  for (const id of ids) {
    for (const { id: other, http } of readMembersFile({ dataDir: dataOf(dataDir, id) })?.members ?? []) {
      const httpPort = Number(http.split(':').at(-1));
      ports.set(other, { respPort: httpPort - 2000, peerPort: httpPort - 1000, httpPort });
    }
  }
  for (const { members } of settings) {
    for (const member of Array.isArray(members) ? (members as MemberConfig[]) : [])
      ports.set(member?.id, member);
  }
  return ids.map((id, i) => {
    const member = { ...(ports.get(id) ?? { respPort: 0, peerPort: 0, httpPort: 0 }), id };
    const joined = settings[i]!.join !== undefined;
    return { ...nodeOf({ member, joined }, join(dataDir, id, 'node.yaml'), []), pid: 0 };
  });
}

/** Returns a node's entry in `cluster.json`. */
export function nodeOf(
  { member, joined }: { readonly member: Ports & { readonly id: string }; readonly joined: boolean },
  config: string,
  argv: readonly string[],
): Omit<ClusterNode, 'pid'> {
  const { id, site, respPort, peerPort, httpPort } = member;
  return {
    id,
    ...(site === undefined ? {} : { site }),
    respPort,
    peerPort,
    httpPort,
    config,
    argv,
    ...(joined ? { joined } : {}),
  };
}

type Ports = Pick<MemberConfig, 'respPort' | 'peerPort' | 'httpPort' | 'site'>;

const folderName = /^n\d{1,3}$/;
const nodeFiles: readonly string[] = ['node.yaml', 'data'];

/** Returns no settings if the file is unreadable. */
function settingsIn(path: string): Readonly<Record<string, unknown>> {
  try {
    return (parse(readFileSync(path, 'utf8')) as Record<string, unknown> | null) ?? {};
  } catch {
    return {};
  }
}

/** Returns those of `ids` that were members but are not in the latest members file of any of them. */
export function departedFrom(dataDir: string, ids: readonly string[]): ReadonlySet<string> {
  const membersFiles = ids.map((id) => readMembersFile({ dataDir: dataOf(dataDir, id) }));
  const latest = membersFiles.reduce((a, b) => ((b?.epoch ?? 0) > (a?.epoch ?? 0) ? b : a), undefined);
  // A node without a members file never joined.
  return new Set(
    ids.filter(
      (id, i) => membersFiles[i] !== undefined && !latest!.members.some((member) => member.id === id),
    ),
  );
}

export function writeClusterFile(dataDir: string, file: ClusterFile): void {
  writeDurably(join(dataDir, 'cluster.json'), `${JSON.stringify(file, undefined, 2)}\n`);
}

/** The names that `dure dev` itself creates in its directory. */
const ownNames = /^(n\d{1,3}|lock(\.db|\.new|\.\d+)?|cluster\.json(\.new)?|peers)$/;

/**
 * Writes a `.gitignore`, since the directory holds data and possibly a password. Skipped if the directory
 * contains anything else, as it may be a project.
 */
export function ignoreFolder(dataDir: string): void {
  if (namesIn(dataDir).every((name) => ownNames.test(name))) writeDurably(join(dataDir, '.gitignore'), '*\n');
}

const heading = `# Generated by "dure dev" at each start, which overwrites any edits.
# To customize it, copy it and run "dure start --config FILE".
`;

/** Writes a node's configuration file and returns its path. */
export function writeNodeFile(
  dataDir: string,
  nodeId: string,
  members: readonly MemberConfig[],
  settings: Readonly<Record<string, unknown>>,
): string {
  const directory = join(dataDir, nodeId);
  makePrivateDirectory(directory);
  const path = join(directory, 'node.yaml');
  const tree = { nodeId, dataDir: 'data', ...settings, members };
  writeDurably(path, heading + stringify(tree));
  return path;
}

/**
 * Adds a CA to the settings of `dure dev --insecure false`, creating it in `folder` on first use. Returns the
 * settings unchanged if TLS was not requested or a CA is configured.
 */
export async function withDevCa(
  settings: Readonly<Record<string, unknown>>,
  { insecure, peers, clusterName }: NodeConfig,
  folder: string,
): Promise<Readonly<Record<string, unknown>>> {
  if (insecure !== false || peers !== undefined) return settings;
  const files = peerFilePathsOf({ dataDir: folder, peers });
  if (!existsSync(files.authorityKeyFile)) await createCa(files, clusterName);
  const { authorityFile, authorityKeyFile } = files;
  return { ...settings, peers: { authorityFile, authorityKeyFile } };
}

/**
 * The files of `dure dev`: a configuration file for each node, and `cluster.json`, which says what runs.
 *
 * ```
 * .dure/cluster.json      who runs where, and the command line that starts each node alone; written anew at each
 *                         change
 * .dure/n1/node.yaml      its configuration
 * .dure/n1/data/          its data
 * .dure/peers/            the authority of nodes that speak TLS, with --insecure false
 * .dure/.gitignore        keeps all of it out of version control
 * ```
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import { makePrivateDirectory } from '../../adapters/storage/private-files.ts';
import type { MemberConfig } from '../config/schema.ts';
import { notedMembers } from '../process/identity-file.ts';

/** A node in `cluster.json`. */
export interface ClusterNode {
  readonly id: string;
  /** 0 if it could not be started. */
  readonly pid: number;
  readonly respPort: number;
  readonly peerPort: number;
  readonly httpPort: number;
  /** Path of its configuration file. */
  readonly config: string;
  /** The command line that starts this node alone. */
  readonly argv: readonly string[];
  /** It joined a cluster that was there; left out of its founders. */
  readonly joined?: boolean;
}

export interface ClusterFile {
  readonly nodes: readonly ClusterNode[];
}

/** The data directory of a node. */
export function dataOf(dataDir: string, id: string): string {
  return join(dataDir, id, 'data');
}

/**
 * The cluster of an earlier run, or undefined when there was none. Where its file is damaged or gone, the folders of the
 * nodes say who was there.
 * @throws when it is damaged, and there are none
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
  // Members name each other: one file that is whole is enough.
  for (const id of ids) {
    for (const { id: other, http } of notedMembers({ dataDir: dataOf(dataDir, id) })?.members ?? []) {
      const httpPort = Number(http.split(':').at(-1));
      ports.set(other, { respPort: httpPort - 2000, peerPort: httpPort - 1000, httpPort });
    }
  }
  for (const { members } of settings) {
    for (const member of Array.isArray(members) ? (members as MemberConfig[]) : [])
      ports.set(member?.id, member);
  }
  return ids.map((id, i) => {
    const { respPort, peerPort, httpPort } = ports.get(id) ?? { respPort: 0, peerPort: 0, httpPort: 0 };
    const joined = settings[i]!.join === undefined ? {} : { joined: true };
    const config = join(dataDir, id, 'node.yaml');
    return { id, pid: 0, respPort, peerPort, httpPort, config, argv: [], ...joined };
  });
}

type Ports = Pick<MemberConfig, 'respPort' | 'peerPort' | 'httpPort'>;

const folderName = /^n\d{1,3}$/;
const nodeFiles: readonly string[] = ['node.yaml', 'data'];

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}

/** Nothing where the file is damaged. */
function settingsIn(path: string): Readonly<Record<string, unknown>> {
  try {
    return (parse(readFileSync(path, 'utf8')) as Record<string, unknown> | null) ?? {};
  } catch {
    return {};
  }
}

/** Which of these nodes were members of the cluster and are none any more, as far as any of them has noted. */
export function departedFrom(dataDir: string, ids: readonly string[]): ReadonlySet<string> {
  const noted = ids.map((id) => notedMembers({ dataDir: dataOf(dataDir, id) }));
  const latest = noted.reduce((a, b) => ((b?.epoch ?? 0) > (a?.epoch ?? 0) ? b : a), undefined);
  // Who noted nothing was never taken in.
  return new Set(
    ids.filter((id, i) => noted[i] !== undefined && !latest!.members.some((member) => member.id === id)),
  );
}

export function writeClusterFile(dataDir: string, file: ClusterFile): void {
  writeDurably(join(dataDir, 'cluster.json'), `${JSON.stringify(file, undefined, 2)}\n`);
}

/** What `dure dev` itself puts into its folder. */
const ownNames = /^(n\d{1,3}|lock(\.db|\.new|\.\d+)?|cluster\.json(\.new)?|peers)$/;

/**
 * Keeps the folder out of version control: it holds data, and perhaps a password. Not one that holds anything else, be it
 * a project.
 */
export function ignoreFolder(dataDir: string): void {
  if (namesIn(dataDir).every((name) => ownNames.test(name))) writeDurably(join(dataDir, '.gitignore'), '*\n');
}

const heading = `# Generated by "dure dev" at each start, which overwrites any edits.
# To customize it, copy it and run "dure start --config FILE".
`;

/** Writes the configuration file of a node. @returns its path. */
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

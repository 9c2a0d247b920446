/**
 * Assigns IDs and ports to the nodes of `dure dev`, both those of an earlier run and new ones.
 *
 * Bootstrap nodes are configured with the list of all bootstrap nodes. Later nodes are configured with the
 * others' addresses, and join through them.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { formatAddress } from '../../base/address.ts';
import type { MemberConfig } from '../config/schema.ts';
import { readMembersFile } from '../process/identity-file.ts';
import { type ClusterFile, dataOf, writeNodeFile } from './files.ts';

export interface NodeSpec {
  readonly member: MemberConfig;
  /** True if the node joined an existing cluster; false for a bootstrap node. */
  readonly joined: boolean;
}

const devHost = '127.0.0.1';
/** The maximum number of nodes. */
export const DEV_NODES_MAX = 100;
/** The names of the sites, in the order of their nodes and ports. */
export const DEV_SITES: readonly string[] = ['a', 'b', 'c', 'd', 'e'];

/** Returns the spec of node `n{number}` in a cluster whose first node has Redis port `port`. */
export function nodeSpecOf(number: number, port: number, joined: boolean, site?: string): NodeSpec {
  const i = number - 1;
  const ports = { respPort: port + i, peerPort: port + 1000 + i, httpPort: port + 2000 + i };
  const place = { zone: 'default', ...(site === undefined ? {} : { site }), weight: 1 };
  return { member: { id: `n${number}`, host: devHost, ...ports, ...place }, joined };
}

function numberOf(id: string): number {
  return Number(/^n(\d{1,3})$/.exec(id)?.[1] ?? 0);
}

/** Returns the base port of an earlier run: the Redis port of node `n1`. */
export function portOf({ nodes }: ClusterFile): number | undefined {
  const [first] = nodes;
  const number = numberOf(first?.id ?? '');
  // The ports are unknown if the files were corrupt.
  return first === undefined || number === 0 || !(first.respPort > 0)
    ? undefined
    : first.respPort - number + 1;
}

/** Returns the specs of an earlier run's nodes, for the base port `port`. */
export function earlierSpecs({ nodes }: ClusterFile, port: number): NodeSpec[] {
  return nodes.map(({ id, joined, site }) => nodeSpecOf(numberOf(id), port, joined === true, site));
}

/** Returns true if the membership has changed since bootstrap, after which addresses must not change. */
export function hasChanged(dataDir: string, { nodes }: ClusterFile): boolean {
  return nodes.some(({ id, joined }) => {
    const membersFile = readMembersFile({ dataDir: dataOf(dataDir, id) });
    return joined === true || (membersFile?.epoch ?? 1) > 1;
  });
}

/** Returns a spec for a new node in the smallest site, with the first ID that is unused and has no leftover directory. */
export function nextNodeSpec(
  dataDir: string,
  specs: readonly NodeSpec[],
  port: number,
): NodeSpec | undefined {
  const [smallest] = [...Map.groupBy(specs, ({ member }) => member.site)].sort(
    ([, a], [, b]) => a.length - b.length,
  );
  for (let number = 1; number <= DEV_NODES_MAX; number++) {
    const spec = nodeSpecOf(number, port, true, smallest?.[0]);
    const { id } = spec.member;
    const isFree = !specs.some(({ member }) => member.id === id) && !existsSync(join(dataDir, id));
    if (isFree) return spec;
  }
  return undefined;
}

/** Writes a node's configuration file and returns its path. */
export function writeNodeConfig(
  dataDir: string,
  spec: NodeSpec,
  specs: readonly NodeSpec[],
  settings: Readonly<Record<string, unknown>>,
): string {
  const { member, joined } = spec;
  if (!joined) {
    const bootstrapMembers = specs.filter((each) => !each.joined).map((each) => each.member);
    // A later run may add nodes.
    const own = bootstrapMembers.length === 1 ? { standalone: false } : {};
    return writeNodeFile(dataDir, member.id, bootstrapMembers, { ...settings, ...own });
  }
  const others = specs.filter((each) => each.member.id !== member.id);
  const addresses = others.map(({ member: { host, httpPort } }) => `http://${formatAddress(host, httpPort)}`);
  return writeNodeFile(dataDir, member.id, [member], { ...settings, join: addresses });
}

/**
 * Decides which node each host of `dure config init` becomes.
 *
 * The configurations that the directory already has are the only record of earlier runs. A host that they name keeps its id.
 * Any other gets the next id, and joins: the `members` of a cluster that may be running cannot change.
 */

import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { namesIn } from '../../adapters/storage/private-files.ts';
import { formatAddress } from '../../base/address.ts';
import { isLoopbackHost } from '../../base/loopback.ts';
import { type MemberConfig, readTree } from '../config/schema.ts';
import { withoutLogin } from '../config/secrets.ts';
import { decodedText, readYaml } from '../config/text.ts';
import { NAME } from '../config/values.ts';
import { exists } from './new-files.ts';

export const CONFIG_FILE = 'node.yaml';

/** The arguments are invalid, or contradict the directory. */
export class PlanError extends Error {}

export interface PlanRequest {
  readonly directory: string;
  /** Each is `HOST` or `HOST:PORT`, with the Redis port. */
  readonly hosts: readonly string[];
  readonly clusterName: string | undefined;
  /** One for each host. */
  readonly zones: readonly string[] | undefined;
}

export type PlannedNode = Pick<MemberConfig, 'id' | 'host' | 'respPort' | 'peerPort' | 'httpPort' | 'zone'>;

export interface ClusterPlan {
  readonly clusterName: string;
  /** One for each host, in their order. */
  readonly nodes: readonly PlannedNode[];
  /** The nodes that bootstrap the cluster. */
  readonly members: readonly PlannedNode[];
  /** Those of `nodes` that earlier runs have planned. */
  readonly earlier: readonly PlannedNode[];
}

type Address = Omit<PlannedNode, 'id' | 'zone'>;

const respPortDefault = 6371;
const respPortMax = 63_535;
const zoneDefault = 'default';
/** The last label is not a number, so that a mistyped IPv4 address is no name. */
const hostNamePattern = /^(?=.{1,253}$)(\w[\w-]*\.)*(?!\d+$)\w[\w-]*$/;

/** @throws PlanError */
export function planCluster({ directory, hosts, clusterName, zones }: PlanRequest): ClusterPlan {
  const addresses = hosts.map(addressOf);
  checkAddresses(addresses);
  if (zones !== undefined && zones.length !== hosts.length)
    throw new PlanError(
      `--zones: expected one zone for each of the ${hosts.length} hosts; found ${zones.length}`,
    );
  const recorded = readRecorded(directory);
  const name = clusterName === undefined ? undefined : nameOf('--cluster-name', clusterName);
  if (name !== undefined && recorded !== undefined && name !== recorded.clusterName)
    throw new PlanError(
      `${directory} belongs to cluster "${recorded.clusterName}"; use another directory for "${name}"`,
    );
  const known = recorded?.nodes ?? [];
  // A departed node's certificate stays valid, so its id is not used again.
  let lastNumber = Math.max(0, ...known.map(({ id }) => Number(/^n(\d+)$/.exec(id)?.[1] ?? 0)));
  const nodes = addresses.map((address, at): PlannedNode => {
    const zone = zones && nameOf('--zones', zones[at]!);
    const node = known.find(({ host, respPort }) => host === address.host && respPort === address.respPort);
    if (node !== undefined && zone !== undefined && zone !== node.zone)
      throw new PlanError(`--zones: ${node.id} at ${node.host} is in zone "${node.zone}", not "${zone}"`);
    if (node === undefined && zone === undefined && known.some((each) => each.zone !== zoneDefault))
      throw new PlanError(
        `the cluster has zones, so ${address.host} needs one: give --zones, with one for each host`,
      );
    return node ?? { id: `n${++lastNumber}`, ...address, zone: zone ?? zoneDefault };
  });
  if (recorded === undefined) return { clusterName: name ?? 'dure', nodes, members: nodes, earlier: [] };
  const earlier = nodes.filter((node) => known.includes(node));
  if (earlier.length === 0) {
    const listed = known.map(({ host, respPort }) => formatAddress(host, respPort)).join(', ');
    throw new PlanError(
      `${directory} belongs to the cluster of ${listed}. To add a node, list the current hosts too; for a new cluster, use another directory`,
    );
  }
  return { clusterName: recorded.clusterName, nodes, members: recorded.members, earlier };
}

function nameOf(flag: string, text: string): string {
  const name = NAME.read(text);
  if (name === undefined) throw new PlanError(`${flag}: expected ${NAME.expected}`);
  return name;
}

function addressOf(text: string): Address {
  const [, bracketed, plain, port] = /^(?:\[(.+)\]|([^:]+))(?::(\d+))?$/.exec(text) ?? [];
  const given = (bracketed ?? plain ?? text).toLowerCase();
  const isIpv6 = isIP(given) === 6 && !given.includes('%');
  // The canonical form, so that two spellings of an address are one host.
  const host = isIpv6 ? new URL(`http://[${given}]`).hostname.slice(1, -1) : given;
  const refuse = (expected: string): never => {
    throw new PlanError(`"${withoutLogin(text)}": expected ${expected}`);
  };
  if (!isIpv6 && isIP(host) !== 4 && !hostNamePattern.test(host))
    refuse(
      'one host name or IP address, with an optional Redis port, such as db1.example.com or 10.0.0.1:6371',
    );
  if (host === '0.0.0.0' || host === '::')
    refuse('the address at which clients and other nodes reach the host');
  const respPort = Number(port ?? respPortDefault);
  if (respPort < 1 || respPort > respPortMax)
    refuse(`a port from 1 to ${respPortMax}, because a node also uses its port + 1000 and + 2000`);
  return withPorts(host, respPort);
}

function withPorts(host: string, respPort: number): Address {
  return { host, respPort, peerPort: respPort + 1000, httpPort: respPort + 2000 };
}

function checkAddresses(addresses: readonly Address[]): void {
  const local = addresses.filter(({ host }) => isLoopbackHost(host));
  if (local.length > 0 && local.length < addresses.length)
    throw new PlanError(`the other hosts cannot reach ${local[0]!.host}; give its address in their network`);
  // Nodes on loopback may share a host, because each has its data in its own folder.
  const claims = addresses.flatMap(({ host, respPort, peerPort, httpPort }) =>
    local.length === 0 ? host : [respPort, peerPort, httpPort].map((port) => formatAddress(host, port)),
  );
  const repeated = claims.find((claim, at) => claims.indexOf(claim) !== at);
  if (repeated !== undefined) throw new PlanError(`two nodes would use ${repeated}; each needs its own`);
}

interface Recorded {
  readonly clusterName: string;
  readonly members: readonly PlannedNode[];
  /** The members, and the nodes that join. */
  readonly nodes: readonly PlannedNode[];
}

/** Returns undefined if the directory has no configuration yet. @throws PlanError */
function readRecorded(directory: string): Recorded | undefined {
  const paths = namesIn(directory)
    .filter((name) => /^n\d+$/.test(name))
    .map((name) => join(directory, name, CONFIG_FILE));
  const all = paths.filter(exists).map(readConfiguration);
  if (all.length === 0) return undefined;
  return {
    clusterName: all[0]!.clusterName,
    members: all.find(({ members }) => members.length > 0)?.members ?? [],
    nodes: all.flatMap(({ nodes }) => nodes),
  };
}

/** Unlike `loadConfig`, it does not need the files that the configuration names, which may be about to be created. */
function readConfiguration(path: string): Recorded {
  const { document, problems } = readYaml(decodedText(readFileSync(path)));
  const { values, issues } = readTree(Object(document?.toJS()));
  const { clusterName, nodeId: id, members, host, ports, zone = zoneDefault } = values;
  if (problems.length > 0 || issues.length > 0 || !clusterName || !id || !members)
    throw new PlanError(`${path} is invalid: "dure config check --config ${path}" says why`);
  if (members.length > 0) return { clusterName, members, nodes: members };
  return {
    clusterName,
    members,
    nodes: [{ id, ...withPorts(host ?? '127.0.0.1', ports?.resp ?? respPortDefault), zone }],
  };
}

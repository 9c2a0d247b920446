/**
 * Finds the seed addresses and the login of a CLI command. Seeds are, in order of precedence: `--node`, the
 * members in a configuration file, the nodes of `dure dev`, or the default address. The other members are
 * discovered through the seeds (`src/http/client/status-fetch.ts`).
 */

import { join, resolve } from 'node:path';
import { httpAddresses } from '../../base/address.ts';
import type { CallTls } from '../../http/client/call-tls.ts';
import type { Login } from '../../http/client/http-call.ts';
import { type ClusterReport, fetchClusterStatus, type NodeReport } from '../../http/client/status-fetch.ts';
import { fetchTopology, type TopologySnapshot } from '../../http/client/topology-fetch.ts';
import { callTlsOf } from '../config/call-tls.ts';
import { formatProblems, loadConfig, type NodeConfig } from '../config/config.ts';
import { withoutLogin } from '../config/secrets.ts';
import { withoutLineEnd } from '../config/text.ts';
import { readClusterFile } from '../dev/files.ts';
import { CommandFailure, type Output } from './output.ts';

/** Options that select the cluster and the login. */
export interface SeedOptions {
  /** `host:httpPort`, or empty to use the other options. */
  readonly node: string;
  /** Path of a configuration file that lists the members, or empty. */
  readonly config: string;
  /** The data directory of `dure dev`. */
  readonly dataDir: string;
  /** The user to authenticate as; empty for the default user. */
  readonly user?: string;
  /** TLS settings from flags or variables. They override those of the configuration. */
  readonly tls?: Pick<
    CallTls,
    'authorityFile' | 'certificateFile' | 'keyFile' | 'peersAuthorityFile' | 'isInsecure'
  >;
  readonly environment: NodeJS.ProcessEnv;
}

/** The options that most commands share. */
export interface CommonOptions extends SeedOptions {
  readonly json: boolean;
}

const defaultAddress = '127.0.0.1:8371';
const discoveryTimeoutMs = 2000;

/** Like `seedsOf`, but on failure prints an error and returns undefined. */
export function findSeeds(options: SeedOptions, stderr: Output): readonly string[] | undefined {
  try {
    return seedsOf(options);
  } catch (error) {
    stderr.write(`dure: ${(error as Error).message}\n`);
    return undefined;
  }
}

/** Like `seedsOf`. @throws CommandFailure */
export function requireSeeds(options: SeedOptions): readonly string[] {
  try {
    return seedsOf(options);
  } catch (error) {
    throw new CommandFailure((error as Error).message);
  }
}

/**
 * Discovers the nodes and resolves the login.
 *
 * @param command the subcommand to name in the error message
 * @throws CommandFailure if no node responds
 */
export async function discoverNodes(
  options: SeedOptions,
  command: string,
): Promise<{ nodes: readonly NodeReport[]; login: Login | undefined }> {
  const seeds = requireSeeds(options);
  const login = loginOf(options);
  const cluster = await fetchClusterStatus(seeds, discoveryTimeoutMs, login);
  if (cluster.nodes.some(({ answer }) => answer !== undefined)) return { nodes: cluster.nodes, login };
  throw new CommandFailure(describeNoResponse(cluster, command));
}

/** Like `discoverNodes`, for the nodes' topologies. */
export async function discoverTopology(
  options: SeedOptions,
  command: string,
): Promise<{ seeds: readonly string[]; login: Login | undefined; snapshot: TopologySnapshot }> {
  const seeds = requireSeeds(options);
  const login = loginOf(options);
  const snapshot = await fetchTopology(seeds, login, discoveryTimeoutMs);
  if (snapshot.answers.length > 0) return { seeds, login, snapshot };
  throw new CommandFailure(describeNoResponse(snapshot, command));
}

/** Returns the data directory of `dure dev` if the options select that cluster, otherwise undefined. */
export function devDirectory({ node, config, dataDir }: SeedOptions): string | undefined {
  const directory = resolve(dataDir);
  return node === '' && config === '' && readClusterFile(directory) !== undefined ? directory : undefined;
}

/**
 * Returns the login: credentials from the node's URL (`http://user:password@host:port`), otherwise from
 * `--user` and the environment or the configuration. Returns undefined if there are neither credentials nor
 * TLS settings.
 */
export function loginOf(options: SeedOptions): Login | undefined {
  const config = configOf(options);
  const [, named, given] = /^\w+:\/\/([^:@/]*)(?::([^@/]*))?@/.exec(options.node) ?? [];
  const user = named === undefined ? (options.user ?? '') : decodeURIComponent(named);
  const password = given === undefined ? passwordOf(options, config) : decodeURIComponent(given);
  const tls = tlsOf(options, config);
  const credentials = user === '' ? { password } : { user, password: password ?? '' };
  if (Object.keys(tls).length > 0) return { ...credentials, tls };
  return user === '' ? password : credentials;
}

/** Returns the password from the environment or else the configuration, if there is one. */
function passwordOf({ environment }: SeedOptions, config: NodeConfig | undefined): string | undefined {
  const given = environment.DURE_PASSWORD;
  return given !== undefined && given !== '' ? withoutLineEnd(given) : config?.password;
}

function tlsOf({ node, tls, environment }: SeedOptions, config: NodeConfig | undefined): CallTls {
  const isTlsRequested =
    node.startsWith('https://') || tls?.authorityFile !== undefined || config?.isJoinHttps === true;
  const { DURE_PEERS_AUTHORITY_FILE: peersAuthorityFile, DURE_INSECURE: insecure = '' } = environment;
  return {
    ...(config && callTlsOf(config)),
    ...(peersAuthorityFile && { peersAuthorityFile }),
    ...(withoutLineEnd(insecure) === 'true' && { isInsecure: true }),
    ...tls,
    ...(isTlsRequested && { requiredFor: 'all' }),
  };
}

/** Returns the variables that apply to a configuration. A named user's password is not the setting, and would conflict with `passwordFile`. */
function settingsIn({ user, environment }: SeedOptions): NodeJS.ProcessEnv {
  const { DURE_PASSWORD: _, ...others } = environment;
  return user ? others : environment;
}

/** Loads the given configuration, or that of the first node of `dure dev`. */
function configOf(options: SeedOptions): NodeConfig | undefined {
  const { config, dataDir } = options;
  const environment = settingsIn(options);
  try {
    const file = config === '' ? readClusterFile(resolve(dataDir))?.nodes[0]?.config : config;
    const loaded =
      file === undefined ? undefined : loadConfig({ file, flags: new Map(), environment }).config;
    // `dure dev --insecure true` is about that cluster, and does not allow plain text to the one that `--node` names.
    return config === '' && loaded !== undefined ? { ...loaded, insecure: undefined } : loaded;
  } catch {
    // If a password is required, the node's response says so.
    return undefined;
  }
}

/** Formats the error for when no seed responds. @param command the subcommand to suggest */
export function formatNoResponse(report: Pick<ClusterReport, 'problems'>, command: string): string {
  return `dure: ${describeNoResponse(report, command)}\n`;
}

export function describeNoResponse({ problems }: Pick<ClusterReport, 'problems'>, command: string): string {
  const lines = problems.map((problem) => `  ${problem}\n`).join('');
  return `no node answers:\n${lines}Is the cluster running? "dure ${command} --node HOST:PORT" asks a node at its HTTP port.`;
}

/** Returns the seeds as `host:port`. @throws Error with a message for the user. */
export function seedsOf(options: SeedOptions): readonly string[] {
  const { node, config, dataDir } = options;
  if (node !== '') return [addressOf(node)];
  if (config !== '') return seedsOfConfig(config, settingsIn(options));
  const directory = resolve(dataDir);
  const file = readClusterFile(directory);
  if (file === undefined) return [defaultAddress];
  return file.nodes.map(({ id, httpPort }) => {
    if (Number.isInteger(httpPort)) return `127.0.0.1:${httpPort}`;
    throw new Error(`${join(directory, 'cluster.json')} has no HTTP port for ${id}`);
  });
}

function seedsOfConfig(path: string, environment: NodeJS.ProcessEnv): readonly string[] {
  const { config, problems } = loadConfig({ file: path, flags: new Map(), environment });
  if (config === undefined || problems.length > 0) throw new Error(formatProblems(problems));
  const seeds = [...httpAddresses(config.members), ...config.join];
  if (seeds.length === 0) throw new Error(`${path} names no member with an HTTP port`);
  return seeds;
}

/** Parses `host:port`, `[::1]:port` or `:port`, optionally as a URL. @throws Error with a message for the user. */
export function addressOf(node: string): string {
  const rest = node.replace(/^https?:\/\/(?:[^@/]*@)?/, '');
  if (rest.includes('@')) {
    throw new Error(
      `--node ${withoutLogin(node)}: expected http://user:password@host:port, with special characters percent-encoded`,
    );
  }
  const bare = rest.replace(/\/.*$/, '');
  const match = /^(|[^:[\]\s]+|\[[0-9a-fA-F:.]+\]):(\d{1,5})$/.exec(bare);
  const port = Number(match?.[2]);
  if (match === null || port < 1 || port > 65_535) {
    throw new Error(`--node ${bare}: expected host:port, such as ${defaultAddress} (the HTTP port)`);
  }
  return `${match[1] === '' ? '127.0.0.1' : match[1]}:${port}`;
}

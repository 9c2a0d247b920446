/**
 * `dure dev`: runs a development cluster on this machine, with one process per node.
 *
 * Settings, ports and the data of an earlier run are checked first, so that either the whole cluster starts
 * or nothing does. The supervisor (`supervisor.ts`) then starts the nodes and stops them on a signal. If the
 * earlier run had a different number of nodes, the cluster is resized while it serves (`resize.ts`).
 */

import { createServer } from 'node:net';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { LockedError, lockDirectory, lockOwner } from '../../adapters/storage/directory-lock.ts';
import type { Login } from '../../http/client/http-call.ts';
import { alignedLines, fail } from '../cli/output.ts';
import { defaultPolicyCost } from '../cli/site-default.ts';
import { AUTOSCALE_SETTINGS } from '../config/autoscale.ts';
import { callTlsOf } from '../config/call-tls.ts';
import { formatProblems, loadConfig, type NodeConfig } from '../config/config.ts';
import { type MemberConfig, SETTINGS } from '../config/schema.ts';
import { costWithSites } from '../config/site-policy.ts';
import { type ConfigProblem, mergeSources } from '../config/sources.ts';
import { EXIT } from '../exit-codes.ts';
import { VERSION } from '../version.ts';
import { type LocalAutoscale, runLocalAutoscaler } from './autoscale.ts';
import { commandOf, dataDirOptions, displayPath } from './command-hints.ts';
import { type ClusterFile, dataOf, departedFrom, ignoreFolder, readClusterFile, withDevCa } from './files.ts';
import {
  DEV_NODES_MAX,
  DEV_SITES,
  earlierSpecs,
  hasChanged,
  type NodeSpec,
  nodeSpecOf,
  portOf,
} from './node-specs.ts';
import { Resize } from './resize.ts';
import { formatRemoved, Supervisor, signalOwner } from './supervisor.ts';

export interface DevOptions {
  /** Default: as in the last run, otherwise three. */
  readonly nodes: number | undefined;
  /**
   * The first node's Redis port; the other nodes use the following ones. Peer ports are 1000 higher and HTTP
   * ports 2000 higher. Default: as in the last run, otherwise 6371.
   */
  readonly port: number | undefined;
  /** The number of sites at bootstrap. */
  readonly sites?: number | undefined;
  /** The delay in each direction between two sites, in milliseconds. */
  readonly delayMs?: number | undefined;
  readonly dataDir: string;
  /** Settings for every node, by flag name. */
  readonly flags: ReadonlyMap<string, string>;
  /** Enables autoscaling. */
  readonly autoscale: LocalAutoscale | undefined;
  /** Problems already found on the command line. */
  readonly problems: readonly ConfigProblem[];
}

/** Settings that `dure dev` generates for each node. */
export const DEV_OWN_SETTINGS: ReadonlySet<string> = new Set([
  'nodeId',
  'dataDir',
  'host',
  'bind',
  'ports.resp',
  'ports.peer',
  'ports.http',
  'members',
  'standalone',
  'zone',
  'site',
  'weight',
  'processes',
  'join',
]);

export const DEV_NODES_DEFAULT = 3;
export const DEV_PORT_DEFAULT = 6371;

/** How long to wait for ports: the nodes of a killed run may still be exiting. */
const portTimeoutMs = 3000;
const portPollMs = 100;
/** How long to wait for a node to exit before killing it, in milliseconds. */
const exitTimeoutMs = 10_000;

/** The nodes to start, and the target cluster size. */
interface DevPlan {
  readonly specs: readonly NodeSpec[];
  /** Undefined to keep the current size. */
  readonly nodes: number | undefined;
  readonly port: number;
}

/** Runs the cluster until it is stopped. Returns the exit code. */
export async function runDev(options: DevOptions): Promise<number> {
  const dataDir = resolve(options.dataDir);
  let earlier: ClusterFile | undefined;
  try {
    earlier = presentIn(dataDir, readClusterFile(dataDir));
  } catch (error) {
    return fail((error as Error).message);
  }
  const plan = planOf(options, earlier);
  const { config, problems } = validate(options, plan);
  if (config === undefined || problems.length > 0) return fail(formatProblems(problems), EXIT.config);
  let release: () => void;
  try {
    release = lockDirectory(dataDir);
  } catch (error) {
    const why =
      error instanceof LockedError
        ? 'A cluster is already running there: stop it first, or choose'
        : 'Choose';
    return fail(`${(error as Error).message}. ${why} another --data-dir (and --port).`);
  }
  try {
    const portError = portChangeError(dataDir, plan, earlier);
    if (portError !== undefined) return fail(portError);
    await stopEarlierNodes(dataDir, plan);
    const inUse = await portsInUseError(plan);
    if (inUse !== undefined) return fail(inUse);
    ignoreFolder(dataDir);
    return await runCluster({
      dataDir,
      plan,
      config,
      settings: await withDevCa(settingsOf(options), config, dataDir),
      autoscale: options.autoscale,
      delayMs: options.delayMs ?? 0,
    });
  } finally {
    release();
  }
}

/** Drops the nodes that were removed from the cluster while they were not running. */
function presentIn(dataDir: string, file: ClusterFile | undefined): ClusterFile | undefined {
  if (file === undefined) return undefined;
  const departed = departedFrom(
    dataDir,
    file.nodes.map(({ id }) => id),
  );
  for (const id of departed) process.stdout.write(`${formatRemoved(dataDir, id)}\n`);
  return { nodes: file.nodes.filter(({ id }) => !departed.has(id)) };
}

function planOf({ nodes, port, sites }: DevOptions, earlier: ClusterFile | undefined): DevPlan {
  const before = earlier === undefined ? undefined : portOf(earlier);
  const used = port ?? before ?? DEV_PORT_DEFAULT;
  if (earlier !== undefined && earlier.nodes.length > 0) {
    return { specs: earlierSpecs(earlier, used), nodes, port: used };
  }
  const count = nodes ?? DEV_NODES_DEFAULT * (sites || 1);
  const bootstrapCount = Number.isInteger(count) ? Math.max(1, Math.min(count, DEV_NODES_MAX)) : 1;
  const specs = Array.from({ length: bootstrapCount }, (_, i) =>
    nodeSpecOf(i + 1, used, false, sites ? DEV_SITES[Math.floor((i * sites) / bootstrapCount)] : undefined),
  );
  return { specs, nodes: count, port: used };
}

/**
 * Returns an error message if `--port` would change the addresses of a cluster whose membership has changed.
 */
function portChangeError(
  dataDir: string,
  { port }: DevPlan,
  earlier: ClusterFile | undefined,
): string | undefined {
  const before = earlier === undefined ? undefined : portOf(earlier);
  if (before === undefined || before === port || !hasChanged(dataDir, earlier!)) return undefined;
  return (
    `${dataDir} holds a cluster whose first node is at port ${before}, and --port is ${port}. Nodes ` +
    'have joined or left it since it was created, and know each other by their ports: omit --port, or ' +
    'use another --data-dir.'
  );
}

/** Loads the first node's configuration, or returns all its problems. */
function validate(
  options: DevOptions,
  { specs, nodes, port }: DevPlan,
): { config: NodeConfig | undefined; problems: readonly ConfigProblem[] } {
  const problems: ConfigProblem[] = [...options.problems];
  const members: readonly MemberConfig[] = specs.map(({ member }) => member);
  if (nodes !== undefined && !(Number.isInteger(nodes) && nodes >= 1 && nodes <= DEV_NODES_MAX)) {
    problems.push({ where: '--nodes', message: `expected a whole number from 1 to ${DEV_NODES_MAX}` });
  }
  const { sites, delayMs } = options;
  const siteCount = new Set(members.flatMap(({ site }) => site ?? [])).size;
  if (sites !== undefined && !(Number.isInteger(sites) && sites >= 1 && sites <= DEV_SITES.length))
    problems.push({ where: '--sites', message: `expected a whole number from 1 to ${DEV_SITES.length}` });
  else if (sites !== undefined && sites !== siteCount) {
    const message = `the cluster would have ${siteCount}: a site needs a node, and an earlier run keeps its sites`;
    problems.push({ where: '--sites', message });
  }
  if (delayMs !== undefined && siteCount < 2)
    problems.push({ where: '--delay', message: 'it applies between sites: add --sites 3' });
  if (!Number.isInteger(port) || port < 1 || port + DEV_NODES_MAX + 2000 > 65535) {
    problems.push({
      where: '--port',
      message: `expected a port from 1 to ${65535 - 2000 - DEV_NODES_MAX}, with room for +1000 and +2000`,
    });
  }
  const own = new Map([
    ['node-id', members[0]?.id ?? 'n1'],
    ['members', JSON.stringify(problems.length === 0 ? members : [])],
  ]);
  const loaded = loadConfig({ flags: new Map([...options.flags, ...own]), environment: nodeEnvironment() });
  return { config: loaded.config, problems: [...problems, ...loaded.problems] };
}

/**
 * Returns the settings from flags and variables as a tree for node.yaml, so that they also apply when a node
 * is started on its own.
 */
function settingsOf(options: DevOptions): Readonly<Record<string, unknown>> {
  return mergeSources({ flags: options.flags, environment: nodeEnvironment() }).tree;
}

/**
 * Returns the environment without the variables that must differ between nodes, and without the autoscaler's.
 */
function nodeEnvironment(): NodeJS.ProcessEnv {
  const environment = { ...process.env };
  for (const info of SETTINGS) if (DEV_OWN_SETTINGS.has(info.path)) delete environment[info.variable];
  delete environment.DURE_CONFIG;
  for (const { variable } of AUTOSCALE_SETTINGS) delete environment[variable];
  return environment;
}

/**
 * Stops the nodes of an earlier run: those started manually that outlived it, and those still exiting after
 * it was killed. A node's process is identified by the lock on its data directory.
 */
async function stopEarlierNodes(dataDir: string, { specs }: DevPlan): Promise<void> {
  const end = async (id: string): Promise<void> => {
    const data = dataOf(dataDir, id);
    const pid = lockOwner(data);
    if (pid === undefined) return;
    process.stdout.write(`${id} is still running from an earlier run, as process ${pid}: restarting it.\n`);
    signalOwner(data, pid, 'SIGTERM');
    const killAt = performance.now() + exitTimeoutMs;
    while (lockOwner(data) === pid && performance.now() < killAt + exitTimeoutMs) {
      if (performance.now() > killAt) signalOwner(data, pid, 'SIGKILL');
      await delay(portPollMs);
    }
  };
  await Promise.all(specs.map(({ member }) => end(member.id)));
}

/** Returns an error message that lists every port in use, or undefined if all are free. */
async function portsInUseError({ specs }: DevPlan): Promise<string | undefined> {
  const wanted = specs.flatMap(({ member: { respPort, peerPort, httpPort } }) => [
    respPort,
    peerPort,
    httpPort,
  ]);
  const deadline = performance.now() + portTimeoutMs;
  let inUse: number[];
  for (;;) {
    inUse = (await Promise.all(wanted.map(async (port) => ((await isFree(port)) ? [] : [port])))).flat();
    if (inUse.length === 0 || performance.now() > deadline) break;
    await delay(portPollMs);
  }
  if (inUse.length === 0) return undefined;
  const list = inUse.sort((a, b) => a - b).join(', ');
  return `in use by other processes: ${inUse.length === 1 ? 'port' : 'ports'} ${list}. Choose another --port, or stop them.`;
}

function isFree(port: number): Promise<boolean> {
  return new Promise((done) => {
    const server = createServer();
    server.once('error', () => done(false));
    server.listen({ port, host: '127.0.0.1' }, () => server.close(() => done(true)));
  });
}

interface Cluster {
  readonly dataDir: string;
  readonly plan: DevPlan;
  /** The first node's configuration. */
  readonly config: NodeConfig;
  /** Settings common to all nodes. */
  readonly settings: Readonly<Record<string, unknown>>;
  readonly autoscale: LocalAutoscale | undefined;
  readonly delayMs: number;
}

async function runCluster(cluster: Cluster): Promise<number> {
  const { dataDir, plan, config, settings, autoscale } = cluster;
  const { format } = config.log;
  const isPretty = format === 'pretty' || (format === 'auto' && process.stdout.isTTY === true);
  const stopped = new Promise<void>((done) => {
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => done());
    // The reader closed the pipe (`dure dev | head`).
    process.stdout.on('error', () => done());
  });
  const tls = callTlsOf(config);
  const supervisor = new Supervisor({
    dataDir,
    port: plan.port,
    settings,
    environment: nodeEnvironment(),
    isPretty,
    tls,
    interSiteDelayMs: cluster.delayMs,
  });
  supervisor.start(plan.specs);
  await Promise.race([Promise.all(supervisor.children.map(({ settled }) => settled)), stopped]);
  const login = { password: config.password, tls };
  if (supervisor.children.some(({ isReady }) => isReady))
    process.stdout.write(welcome(cluster, supervisor, await siteCostOf(cluster, supervisor, login)));
  const resize = new Resize({ supervisor, login, out: process.stdout });
  const resized = resize.to(plan.nodes ?? supervisor.children.length).catch((error: unknown) => {
    if (!supervisor.isStopping) process.stderr.write(`dure: ${(error as Error).message}\n`);
    return false;
  });
  const ending = new AbortController();
  const scaled = resized.then(async () => {
    if (autoscale === undefined || supervisor.isStopping) return;
    await runLocalAutoscaler(supervisor, autoscale, login, !isPretty, process.stdout, ending.signal);
  });
  const hasFailed = await Promise.race([stopped.then(() => false), supervisor.failed.then(() => true)]);
  ending.abort();
  const alive = supervisor.children.filter(({ hasExited }) => !hasExited).length;
  if (alive > 0) process.stdout.write(`Stopping ${alive === 1 ? '1 node' : `${alive} nodes`} ...\n`);
  await supervisor.stop();
  if (hasFailed) return fail('every node has exited.');
  await scaled;
  process.stdout.write(`Stopped. The data stays in ${dataDir}.\n`);
  return 0;
}

/** Returns what the default policy costs if there are sites. The nodes are asked, since it may have been set at run time. */
async function siteCostOf(
  { config }: Cluster,
  { children }: Supervisor,
  login: Login,
): Promise<readonly string[]> {
  const inSites = children.filter(({ node, isReady }) => isReady && node.site !== undefined);
  if (inSites.length === 0) return [];
  const nodes = inSites.map(({ node }) => ({ id: node.id, address: `127.0.0.1:${node.httpPort}` }));
  const lines = await defaultPolicyCost(nodes, login, config.replicas);
  return lines.length > 0 ? lines : costWithSites(config.policy, config.replicas);
}

/** Formats the welcome message: the nodes' addresses, and commands to try. */
function welcome(
  { dataDir, plan, config }: Cluster,
  supervisor: Supervisor,
  siteCost: readonly string[],
): string {
  const { replicas, policy, storage, http, password } = config;
  const { children } = supervisor;
  const count = children.length;
  const n = Math.min(replicas, count);
  const rows = children.map(({ node, pid, isReady }) => [
    node.site === undefined ? node.id : `${node.id} in ${node.site}`,
    `127.0.0.1:${node.respPort}`,
    `http://127.0.0.1:${node.httpPort}/health/ready`,
    `127.0.0.1:${node.peerPort}`,
    isReady ? String(pid) : 'not running',
  ]);
  const table = alignedLines([['node', 'Redis', 'HTTP', 'peers', 'process'], ...rows], () => false, '   ');
  const first = children[0]!.node.respPort;
  const last = children.at(-1)!.node.respPort;
  const auth = password === undefined ? '' : ' -a PASSWORD';
  const bearer = auth === '' ? '' : "-H 'Authorization: Bearer PASSWORD' ";
  const durability = storage.engine === 'memory' ? 'memory only' : `on disk, fsync ${storage.durability}`;
  return [
    '',
    `Dure ${VERSION}: ${count === 1 ? '1 node' : `${count} nodes`}, N=${n} R=${policy.r} W=${policy.w}` +
      `${policy.strict ? ' strict' : ''}${policy.leaderless ? ' leaderless' : ''}, ${durability}, data in ${displayPath(dataDir)}`,
    '',
    ...table.map((line) => `  ${line}`),
    '',
    ...(siteCost.length === 0 ? [] : [...siteCost.map((line) => `  ${line}`), '']),
    `  Try:   redis-cli -p ${first}${auth} SET greeting hello`,
    `         redis-cli -p ${last}${auth} GET greeting`,
    ...(http.api
      ? [`         curl ${bearer}http://127.0.0.1:${children[0]!.node.httpPort}/v1/keys/greeting`]
      : []),
    `  Look:  http://localhost:${children[0]!.node.httpPort}/`,
    `         ${commandOf(['npx', 'dure', 'status', ...dataDirOptions(dataDir)])}`,
    ...(plan.nodes === undefined || plan.nodes === count
      ? []
      : [`Next:  it ${plan.nodes > count ? 'grows' : 'shrinks'} to ${plan.nodes} while serving requests`]),
    '  Stop:  Ctrl-C',
    '',
    '',
  ].join('\n');
}

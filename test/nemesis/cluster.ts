/**
 * The cluster of the chaos test. Each node is a real process, whose configuration names TCP proxies
 * (`../support/link.ts`) as the peer ports of the others, so that links can be cut.
 *
 * ```
 *   n1 ──dials──► link n1→n2 ──► n2's peer port        one link for each direction: six for three nodes
 * ```
 *
 * Each node has an IPC channel to this process and exits when that closes, so a crash of the test leaves no node running.
 */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Link } from '../support/link.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE } from '../support/process.ts';
import { getJson } from './http.ts';
import { nodeName } from './plan.ts';

const startMaxMs = 60_000;

export interface ClusterOptions {
  readonly nodes: number;
  /** The number of additional nodes that `join` may start; 0 by default. */
  readonly spares?: number;
  /** The directory for data and logs. */
  readonly directory: string;
  /** The nodes that get a small file system of their own. This needs permission to mount (`namespace.ts`). */
  readonly smallDisks: readonly number[];
  /** If true, nodes connect through proxies, so that links can be cut. */
  readonly links: boolean;
  /** Settings of every node, which override those of this class. */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** Called before the processes start, so that a signal handler can end them. */
  readonly onCreated?: (cluster: NemesisCluster) => void;
}

export class NemesisNode {
  readonly index: number;
  readonly name: string;
  readonly respPort: number;
  readonly peerPort: number;
  readonly httpPort: number;
  readonly directory: string;
  child: ChildProcess | undefined = undefined;
  frozen = false;
  /** If true, a clean exit of its process is expected. */
  isLeaving = false;

  constructor(index: number, portBase: number, directory: string) {
    this.index = index;
    this.name = nodeName(index);
    this.respPort = portBase + index;
    this.peerPort = portBase + 1000 + index;
    this.httpPort = portBase + 2000 + index;
    this.directory = join(directory, this.name);
  }

  get configFile(): string {
    return join(this.directory, 'node.yaml');
  }

  get logFile(): string {
    return join(this.directory, 'log.txt');
  }

  get dataDirectory(): string {
    return join(this.directory, 'disk');
  }
}

export class NemesisCluster {
  /** The members, and the nodes that are joining. */
  readonly nodes: NemesisNode[];
  /** The nodes that may join later. */
  readonly spares: NemesisNode[];
  readonly #options: ClusterOptions;
  readonly #links: Map<string, Link> = new Map();
  /** The unexpected exits, each with the end of the node's log. */
  readonly crashes: string[] = [];
  readonly #mounted: string[] = [];
  #closed = false;

  private constructor(nodes: readonly NemesisNode[], options: ClusterOptions) {
    this.nodes = nodes.slice(0, options.nodes);
    this.spares = nodes.slice(options.nodes);
    this.#options = options;
  }

  /** Starts the nodes, and waits until each is ready and sees all others. */
  static async start(options: ClusterOptions): Promise<NemesisCluster> {
    const all = options.nodes + (options.spares ?? 0);
    const base = await freePortBase(all);
    const nodes = Array.from({ length: all }, (_, index) => new NemesisNode(index, base, options.directory));
    const cluster = new NemesisCluster(nodes, options);
    options.onCreated?.(cluster);
    try {
      for (const node of cluster.nodes) await cluster.#prepare(node, options);
      await Promise.all(cluster.nodes.map((node) => cluster.startNode(node)));
      await cluster.linked(startMaxMs);
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  async #prepare(node: NemesisNode, options: ClusterOptions): Promise<void> {
    mkdirSync(node.dataDirectory, { recursive: true });
    if (options.smallDisks.includes(node.index)) this.#mount(node.dataDirectory);
    const members = [];
    for (const { index, name, respPort, peerPort, httpPort } of this.nodes) {
      let port = peerPort;
      if (options.links && index !== node.index) {
        const link = await Link.open(peerPort);
        this.#links.set(`${node.index}>${index}`, link);
        port = link.port;
      }
      members.push({ id: name, host: '127.0.0.1', respPort, peerPort: port, httpPort });
    }
    const config = {
      nodeId: node.name,
      clusterName: 'nemesis',
      dataDir: join(node.dataDirectory, 'data'),
      members,
      storage: { writeBufferBytes: '4MiB' },
      log: { level: 'info', format: 'json' },
      ...options.settings,
    };
    writeFileSync(node.configFile, JSON.stringify(config, undefined, 2));
  }

  /** Starts a spare, which joins through these nodes, and waits until it is ready. */
  async join(through: readonly NemesisNode[] = this.nodes): Promise<NemesisNode> {
    const node = this.spares.shift();
    if (node === undefined) throw new Error('there is no spare node left');
    mkdirSync(node.dataDirectory, { recursive: true });
    const { name, respPort, peerPort, httpPort } = node;
    const config = {
      nodeId: name,
      clusterName: 'nemesis',
      dataDir: join(node.dataDirectory, 'data'),
      host: '127.0.0.1',
      ports: { resp: respPort, peer: peerPort, http: httpPort },
      join: through.map((each) => `http://127.0.0.1:${each.httpPort}`),
      storage: { writeBufferBytes: '4MiB' },
      log: { level: 'info', format: 'json' },
      ...this.#options.settings,
    };
    writeFileSync(node.configFile, JSON.stringify(config, undefined, 2));
    this.nodes.push(node);
    await this.startNode(node);
    return node;
  }

  /** Waits until a leaving node has exited, and returns its exit code. */
  async left(node: NemesisNode, timeoutMs: number): Promise<number | null> {
    const deadline = performance.now() + timeoutMs;
    while (!hasEnded(node.child)) {
      if (performance.now() > deadline) throw new Error(`${node.name} does not exit:\n${logTail(node)}`);
      await delay(20);
    }
    this.nodes.splice(this.nodes.indexOf(node), 1);
    return node.child?.exitCode ?? null;
  }

  #mount(directory: string): void {
    mountSmallDisk(directory);
    this.#mounted.push(directory);
  }

  /** Starts a node, and waits until it is ready. A process that exits before that is started again. */
  async startNode(node: NemesisNode): Promise<void> {
    const deadline = performance.now() + startMaxMs;
    this.#spawn(node);
    while (!(await isReady(node))) {
      if (this.#closed) return;
      if (performance.now() > deadline) throw new Error(`${node.name} does not start:\n${logTail(node)}`);
      await delay(20);
      if (hasEnded(node.child)) this.#spawn(node);
    }
  }

  #spawn(node: NemesisNode): void {
    if (this.#closed) return;
    const log = openSync(node.logFile, 'a');
    const child = spawn(DURE[0]!, [...DURE.slice(1), 'start', '--config', node.configFile], {
      stdio: ['ignore', log, log, 'ipc'],
    });
    closeSync(log);
    node.child = child;
    node.frozen = false;
    child.on('error', (error) => this.crashes.push(`${node.name}: ${error.message}`));
    child.on('exit', (code, signal) => {
      // A SIGKILL comes from this class.
      if (signal === 'SIGKILL' || this.#closed || (node.isLeaving && code === 0)) return;
      this.crashes.push(`${node.name} exited unexpectedly (${signal ?? `code ${code}`}):\n${logTail(node)}`);
    });
  }

  /** Stops a node with SIGTERM, and returns its exit code. */
  async stop(node: NemesisNode): Promise<number | null> {
    const { child } = node;
    if (child === undefined || hasEnded(child)) return null;
    const exited = new Promise((resolve) => child.once('exit', resolve));
    node.isLeaving = true;
    child.kill('SIGTERM');
    await exited;
    node.isLeaving = false;
    return child.exitCode;
  }

  /** Kills a node with SIGKILL, and waits until it has exited. */
  async kill(node: NemesisNode): Promise<void> {
    const { child } = node;
    if (child === undefined || hasEnded(child)) return;
    const exited = new Promise((resolve) => child.once('exit', resolve));
    child.kill('SIGKILL');
    await exited;
  }

  freeze(node: NemesisNode): void {
    node.frozen = node.child?.kill('SIGSTOP') ?? false;
  }

  thaw(node: NemesisNode): void {
    if (node.frozen) node.child?.kill('SIGCONT');
    node.frozen = false;
  }

  link(from: number, to: number): Link {
    const link = this.#links.get(`${from}>${to}`);
    if (link === undefined) throw new Error(`there is no link from ${from} to ${to}`);
    return link;
  }

  /** Fills the small disk of a node completely. */
  fillDisk(node: NemesisNode): void {
    const file = openSync(join(node.dataDirectory, 'ballast'), 'w');
    try {
      for (let bytes = 1 << 20; bytes >= 512; bytes >>= 1) {
        const chunk = new Uint8Array(bytes);
        // The disk is full long before this many chunks.
        for (let i = 0; i < 1000; i++) writeSync(file, chunk);
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
    } finally {
      closeSync(file);
    }
  }

  freeDisk(node: NemesisNode): void {
    rmSync(join(node.dataDirectory, 'ballast'), { force: true });
  }

  /** Waits until every node sees all others as live. Returns the milliseconds that this took. */
  async linked(timeoutMs: number): Promise<number> {
    const from = performance.now();
    while (performance.now() - from < timeoutMs) {
      const views = await Promise.all(this.nodes.map((node) => liveSeenBy(node)));
      if (views.every((seen) => seen.size === this.nodes.length)) return performance.now() - from;
      await delay(20);
    }
    throw new Error(`the nodes do not see each other after ${timeoutMs} ms`);
  }

  /** Ends all faults, and restarts the nodes that are down. */
  async healAll(): Promise<void> {
    for (const link of this.#links.values()) link.heal();
    for (const node of this.nodes) {
      this.thaw(node);
      this.freeDisk(node);
    }
    await Promise.all(this.nodes.filter(({ child }) => hasEnded(child)).map((node) => this.startNode(node)));
  }

  /** Kills all nodes, and closes the links. */
  async close(): Promise<void> {
    this.#closed = true;
    for (const node of this.nodes) await this.kill(node);
    for (const link of this.#links.values()) await link.close();
    for (const directory of this.#mounted) spawnSync('umount', [directory]);
  }

  /** Kills all nodes without waiting, for a signal handler. */
  endNow(): void {
    this.#closed = true;
    for (const { child } of this.nodes) child?.kill('SIGKILL');
  }
}

function hasEnded(child: ChildProcess | undefined): boolean {
  return child === undefined || child.exitCode !== null || child.signalCode !== null;
}

async function isReady(node: NemesisNode): Promise<boolean> {
  const answer = await getJson(node.httpPort, '/health/ready', 500);
  return answer?.status === 200;
}

/** Returns the members that a node sees as live, including itself. The set is empty if it does not respond. */
export async function liveSeenBy(node: NemesisNode): Promise<Set<string>> {
  const answer = await getJson(node.httpPort, '/members', 500);
  const members = (answer?.body as { members?: { id: string; live: boolean }[] } | undefined)?.members ?? [];
  return new Set(members.filter(({ live }) => live).map(({ id }) => id));
}

function logTail(node: NemesisNode): string {
  return readFileSync(node.logFile, 'utf8').trimEnd().split('\n').slice(-6).join('\n');
}

function mountSmallDisk(directory: string): void {
  const { status, stderr } = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=64m', 'tmpfs', directory], {
    encoding: 'utf8',
  });
  if (status !== 0) throw new Error(`no small disk can be mounted at ${directory}: ${stderr}`);
}

/**
 * The supervisor of `dure dev`: starts, monitors and stops one child process per node.
 *
 * It forwards the children's output, reports an exit together with the command to restart the node, and drops
 * nodes that have left the cluster. A node is restarted only on request (`dure dev restart`), so the supervisor
 * keeps running when all nodes are dead. The exception is a joining node that crashes, which has no data to inspect yet.
 *
 * A node may also be restarted manually with the printed command line. That process is not a child, but it is
 * identified by the lock on the node's data directory, adopted, and stopped with the others.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { lockOwner } from '../../adapters/storage/directory-lock.ts';
import type { CallTls } from '../../http/client/call-tls.ts';
import type { DevState, FaultAction } from '../../http/page/fault-injection.ts';
import { EXIT } from '../exit-codes.ts';
import { readMembersFile } from '../process/identity-file.ts';
import { CLI_SCRIPT, describeExit, type NodeReport, terminate } from '../process/node-child.ts';
import { type Child, ManagedChild } from './child-process.ts';
import { commandOf, restartCommand } from './command-hints.ts';
import type { FaultRequest, ParentMessage, TourRequest } from './fault-injection.ts';
import { dataOf, departedFrom, nodeOf, writeClusterFile } from './files.ts';
import { type NodeSpec, nextNodeSpec, writeNodeConfig } from './node-specs.ts';
import { claimRestartRequest, finishRestartRequest } from './restart.ts';
import { TourKeeper } from './tour-keeper.ts';

export type { Child } from './child-process.ts';

/** An IPC message from a node to `dure dev`. */
interface NodeMessage extends NodeReport {
  readonly fault?: FaultRequest;
  readonly tour?: TourRequest;
}

/** The link faults that can be injected. The delay applies in each direction. */
const linkFaults = {
  cut: { isCut: true, delayMs: 0 },
  slow: { isCut: false, delayMs: 100 },
  mend: { isCut: false, delayMs: 0 },
} as const;
/** How many times a crashing joining node is started, and the pause between attempts in milliseconds. */
const startsMax = 5;
const restartDelayMs = 1000;
/** Interval between checks for restart requests and externally started nodes, in milliseconds. */
const pollIntervalMs = 250;

export interface SupervisorOptions {
  /** The delay in each direction between two sites, in milliseconds. */
  readonly interSiteDelayMs?: number;
  readonly dataDir: string;
  /** Redis port of node `n1`. */
  readonly port: number;
  /** Settings common to all nodes. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** The children's environment, without the variables that must differ between nodes. */
  readonly environment: NodeJS.ProcessEnv;
  /** Use human-readable logs, and prefix each line with its node ID. */
  readonly isPretty: boolean;
  readonly tls: CallTls;
}

export class Supervisor {
  readonly #cutSites: Set<string | undefined> = new Set();
  readonly #options: SupervisorOptions;
  /** In start order. */
  readonly #children: ManagedChild[] = [];
  readonly #terminal: boolean = process.stdout.isTTY === true;
  #isStopping = false;
  /** True while no other member can exist, so that a node without data may create the cluster. */
  #isSingleNode = false;
  /** True once any node has been ready. */
  #hasStarted = false;
  readonly #failed: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #pollTimer: NodeJS.Timeout;
  readonly #tours: TourKeeper;
  /** The state that the nodes were last sent, as JSON. */
  #announced = '';

  constructor(options: SupervisorOptions) {
    this.#options = options;
    const apply = (id: string, action: FaultAction): Child | undefined => this.#applyFault(id, action);
    this.#tours = new TourKeeper({ supervisor: this, apply, tls: options.tls });
    this.#pollTimer = setInterval(() => this.#poll(), pollIntervalMs);
  }

  /** All nodes that were started and have not left the cluster. */
  get children(): readonly Child[] {
    return this.#members;
  }

  get #members(): readonly ManagedChild[] {
    return this.#children.filter(({ departed }) => departed === undefined);
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  get faults(): DevState['faults'] {
    const faultOf = (child: ManagedChild): DevState['faults'][string] | undefined => {
      if (child.hasExited || child.isKilled) return 'kill';
      if (child.isFrozen) return 'freeze';
      if (child.subprocess === undefined) return 'external';
      return child.linkFault ?? (this.#cutSites.has(child.node.site) ? 'cut-site' : undefined);
    };
    return Object.fromEntries(
      this.#members.flatMap((child) => {
        const fault = faultOf(child);
        return fault === undefined ? [] : [[child.node.id, fault]];
      }),
    );
  }

  /** Resolves when there is nothing to supervise: all nodes have exited before any was ready, or have left the cluster. */
  get failed(): Promise<void> {
    return this.#failed.promise;
  }

  get #hasFailed(): boolean {
    if (this.#children.some(({ hasExited }) => !hasExited)) return false;
    return !this.#hasStarted || this.#members.length === 0;
  }

  /** Starts the cluster's existing nodes. */
  start(specs: readonly NodeSpec[]): void {
    this.#isSingleNode = specs.length === 1 && !specs[0]!.joined;
    for (const spec of specs) this.#start(spec, specs, false);
    this.#writeFile();
  }

  /** Starts a new node, which joins by itself. @throws Error if no node ID is left */
  addNode(): Child {
    const { dataDir, port } = this.#options;
    const specs = this.#children.map(({ spec }) => spec);
    const spec = nextNodeSpec(dataDir, specs, port);
    if (spec === undefined) throw new Error('no node ID is left for another node');
    this.#isSingleNode = false;
    const child = this.#start(spec, [...this.children.map((each) => each.spec), spec], true);
    this.#writeFile();
    return child;
  }

  /** Marks a node as joined. From now on its exit is reported, and it is not restarted automatically. */
  markJoined({ spec }: Child): void {
    const child = this.#children.find((each) => each.spec === spec);
    if (child !== undefined) child.isJoining = false;
  }

  /** Stops all processes with SIGTERM, and kills those that have not exited after ten seconds. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#tours.end();
    for (const child of this.#children) if (!child.hasExited) this.#terminate(child);
    await Promise.all(this.#children.map(({ ended }) => ended));
    clearInterval(this.#pollTimer);
  }

  #start(spec: NodeSpec, specs: readonly NodeSpec[], isNew: boolean): Child {
    const { dataDir, settings } = this.#options;
    const file = writeNodeConfig(dataDir, spec, specs, settings);
    finishRestartRequest(dataDir, spec.member.id);
    const argv = [process.execPath, CLI_SCRIPT, 'start', '--config', file];
    const child = new ManagedChild(spec, nodeOf(spec, file, argv), isNew);
    this.#children.push(child);
    this.#run(child);
    return child;
  }

  /** Starts a process for a node that is not running. */
  #run(child: ManagedChild): void {
    const subprocess = this.#spawn(child);
    child.onStarted(subprocess.pid ?? 0, subprocess);
    const notify = (message: ParentMessage): void => void subprocess.send(message, () => {});
    subprocess.on('message', (message: NodeMessage) => {
      if (message.fault !== undefined) this.#tours.onFault(message.fault);
      if (message.tour !== undefined) this.#tours.onRequest(message.tour, notify);
      this.#announce();
      if (message.departed !== undefined) {
        child.departed = message.departed;
        this.#tours.onDeparted(child);
      }
      if (message.ready !== true) return;
      child.onReady();
      this.#hasStarted = true;
      finishRestartRequest(this.#options.dataDir, child.node.id);
      // Enable fault injection on the node's status page.
      notify({ dev: this.#state });
    });
    // Before its first heartbeat, which measures the round trip.
    if (child.node.site !== undefined) this.#sendLinks(child);
    const onExit = (code: number | null, signal: string | null): void => {
      if (code === EXIT.notMember) child.departed ??= 'removed';
      this.#onExit(child, describeExit(code, signal), code !== 0);
    };
    subprocess.once('exit', onExit);
    subprocess.once('error', () => {
      if (subprocess.pid === undefined) onExit(null, null);
    });
  }

  #spawn({ node }: ManagedChild): ChildProcess {
    const environment = { ...this.#options.environment };
    if (this.#options.isPretty) environment.DURE_LOG_FORMAT ??= 'pretty';
    if (this.#terminal) environment.FORCE_COLOR ??= '1';
    const isNew = readMembersFile({ dataDir: dataOf(this.#options.dataDir, node.id) }) === undefined;
    const flags = this.#isSingleNode && isNew ? ['--new-cluster'] : [];
    const subprocess = spawn(node.argv[0]!, [...node.argv.slice(1), ...flags], {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: environment,
    });
    this.#forwardOutput(node.id, subprocess);
    return subprocess;
  }

  #terminate(child: ManagedChild): void {
    const { pid, node } = child;
    const isRunning = (): boolean => !child.hasExited && child.pid === pid;
    terminate(node.id, (signal) => this.#signal(child, signal), isRunning);
  }

  #signal({ subprocess, pid, node }: ManagedChild, signal: NodeJS.Signals): void {
    if (subprocess !== undefined) subprocess.kill(signal);
    else signalOwner(dataOf(this.#options.dataDir, node.id), pid, signal);
  }

  /**
   * Handles the exit of a node's process.
   *
   * @param how a description of the exit
   * @param hasFailed true unless it exited cleanly
   */
  #onExit(child: ManagedChild, how: string, hasFailed: boolean): void {
    if (!child.isKilled && !child.isJoining && child.departed === undefined) this.#tours.end();
    if (!this.#isStopping && child.departed === undefined) {
      if (child.isRestartPending) {
        this.#run(child);
        this.#writeFile();
        return;
      }
      if (child.isJoining && hasFailed && child.starts < startsMax) {
        this.#retryStart(child, how);
        return;
      }
    }
    child.onExited();
    finishRestartRequest(this.#options.dataDir, child.node.id);
    if (!this.#isStopping) {
      this.#adopt();
      this.#reportExit(child, how);
    }
    if (this.#hasFailed) this.#failed.resolve();
  }

  get #state(): DevState {
    return { faults: this.faults, tour: this.#tours.phase };
  }

  /** Sends the state to the nodes' status pages if it has changed. */
  #announce(): void {
    const dev = this.#state;
    const text = JSON.stringify(dev);
    if (text === this.#announced) return;
    this.#announced = text;
    for (const { subprocess, isReady } of this.#members) if (isReady) subprocess?.send({ dev }, () => {});
  }

  /** Executes a fault-injection request from the status page. Returns the node that `add` has started. */
  #applyFault(id: string, action: FaultAction): Child | undefined {
    if (this.#isStopping) return undefined;
    if (action === 'add') return this.#add();
    const child = this.#members.find(({ node }) => node.id === id);
    if (child === undefined) return undefined;
    if (action === 'kill') {
      child.isKilled = true;
      this.#signal(child, 'SIGKILL');
    } else if (action === 'cut-site' || action === 'mend-site')
      this.#setSiteLinks(child, action === 'cut-site');
    else if (action !== 'revive' && action !== 'freeze') {
      child.linkFault = action === 'mend' ? undefined : action;
      this.#sendLinks(child);
    } else if (action === 'revive' && child.hasExited) this.#restart(child);
    else if (action === 'revive' && child.isKilled) child.isRestartPending = true;
    else {
      child.isFrozen = action === 'freeze';
      this.#signal(child, child.isFrozen ? 'SIGSTOP' : 'SIGCONT');
    }
    return undefined;
  }

  #sendLinks({ node: { site }, subprocess, linkFault }: ManagedChild): void {
    const interSite = { isCut: this.#cutSites.has(site), delayMs: this.#options.interSiteDelayMs ?? 0 };
    const own = linkFaults[linkFault ?? 'mend'];
    subprocess?.send(
      { links: { ...own, ...(interSite.isCut || interSite.delayMs > 0 ? { interSite } : {}) } },
      () => {},
    );
  }

  /** Cuts a node's site off from the others, or connects it again. */
  #setSiteLinks({ node: { site } }: ManagedChild, isCut: boolean): void {
    if (isCut) this.#cutSites.add(site);
    else this.#cutSites.delete(site);
    for (const child of this.#members)
      if (child.node.site === site && !child.hasExited) this.#sendLinks(child);
  }

  /** Adds a node on request from the status page. */
  #add(): Child | undefined {
    try {
      const child = this.addNode();
      process.stdout.write(`${child.node.id} joins, at port ${child.node.respPort}.\n`);
      child.settled.then(() => this.markJoined(child));
      return child;
    } catch (error) {
      process.stderr.write(`dure: ${(error as Error).message}\n`);
      return undefined;
    }
  }

  #retryStart(child: ManagedChild, how: string): void {
    process.stderr.write(`dure: joining node ${child.node.id} ${how}: restarting it\n`);
    setTimeout(() => {
      if (this.#isStopping) {
        this.#onExit(child, how, true);
        return;
      }
      this.#run(child);
      this.#writeFile();
    }, restartDelayMs);
  }

  /** Handles restart requests, and detects the start and exit of external processes. */
  #poll(): void {
    const { dataDir } = this.#options;
    if (!this.#isStopping) {
      for (const child of this.#members)
        if (claimRestartRequest(dataDir, child.node.id)) this.#restart(child);
      this.#adopt();
    }
    for (const child of this.#members) {
      const { id } = child.node;
      const isExternal = !child.hasExited && child.subprocess === undefined;
      if (!isExternal || lockOwner(dataOf(dataDir, id)) === child.pid) continue;
      // The exit code of an external process is unavailable, so check the members files.
      const ids = this.#members.map(({ node }) => node.id);
      if (departedFrom(dataDir, ids).has(id)) child.departed = 'removed';
      this.#onExit(child, 'has exited', false);
    }
    this.#announce();
  }

  /** Stops a node's process if it is running, and starts a new one. */
  #restart(child: ManagedChild): void {
    if (child.hasExited) {
      this.#run(child);
      this.#writeFile();
      return;
    }
    child.isRestartPending = true;
    this.#terminate(child);
  }

  /** Adopts nodes that exited and were then started externally. */
  #adopt(): void {
    for (const child of this.#members) {
      const { id } = child.node;
      const pid = child.hasExited ? lockOwner(dataOf(this.#options.dataDir, id)) : undefined;
      if (pid === undefined) continue;
      child.onStarted(pid, undefined);
      child.onReady();
      this.#writeFile();
      process.stdout.write(`${id} was restarted, as process ${pid}: it stops with the other nodes.\n`);
    }
  }

  /** Forwards a node's output line by line, so that the output of two nodes never mixes within a line. */
  #forwardOutput(id: string, subprocess: ChildProcess): void {
    const prefix = this.#options.isPretty ? `${id} | ` : '';
    for (const [from, to] of [
      [subprocess.stdout!, process.stdout],
      [subprocess.stderr!, process.stderr],
    ] as const) {
      createInterface({ input: from }).on('line', (line) => to.write(`${prefix}${line}\n`));
    }
  }

  /** Reports an exit, with the command to restart the node unless it has left the cluster. */
  #reportExit({ node, pid, isReady, departed }: ManagedChild, how: string): void {
    const others = this.children.filter(({ hasExited }) => !hasExited).length;
    const { dataDir } = this.#options;
    if (departed !== undefined) {
      const hasLeft = departed === 'left';
      // A decommissioned node has transferred all its data. A removed one may not have, so its data is kept.
      if (hasLeft) rmSync(join(dataDir, node.id), { recursive: true, force: true, maxRetries: 3 });
      this.#writeFile();
      const message = hasLeft
        ? `${node.id} has left: its data directory was deleted.`
        : formatRemoved(dataDir, node.id);
      process.stdout.write(`${message}\n`);
      return;
    }
    // If no node could start, `dure dev` exits too, and cannot restart anything.
    const restart = this.#hasFailed ? [] : ['or', `  ${restartCommand(dataDir, node.id)}`];
    const message = [
      `dure: ${node.id} (process ${pid}) ${how}${isReady ? '' : ' before it was ready'}. ${others} of ` +
        `${this.children.length} nodes are still running. To start it again:`,
      `  ${commandOf(node.argv)}`,
      ...restart,
    ];
    process.stderr.write(`${message.join('\n')}\n`);
  }

  /**
   * Writes `cluster.json`. A failure, such as a full disk, is not fatal, since the file can be reconstructed.
   */
  #writeFile(): void {
    const nodes = this.children.map(({ node: { id, ...rest }, pid }) => ({ id, pid, ...rest }));
    try {
      writeClusterFile(this.#options.dataDir, { nodes });
    } catch (error) {
      process.stderr.write(`dure: cluster.json was not written: ${(error as Error).message}\n`);
    }
  }
}

export function formatRemoved(dataDir: string, id: string): string {
  return `${id} was removed: its data stays in ${join(dataDir, id)}.`;
}

/** Signals process `pid` if it still holds the lock on `directory`. */
export function signalOwner(directory: string, pid: number, signal: NodeJS.Signals): void {
  if (lockOwner(directory) !== pid) return;
  try {
    process.kill(pid, signal);
  } catch {
    // The process has just exited, or belongs to another user. If it still holds the data or ports, that is
    // reported later.
  }
}

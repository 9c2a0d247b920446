/** A cluster of processes on loopback, each of which runs the release or the present code. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeStatus } from '../../src/node/api/status.ts';
import { Terminal } from '../nemesis/terminal.ts';
import { freePortBase } from '../support/ports.ts';
import { type ProcessResult, TestProcess } from '../support/process.ts';
import { delay, until } from '../support/wait.ts';

const startedMaxMs = 90_000;
/** The pause between two status requests, which cost the node CPU time. */
const pollMs = 50;

export class Nodes {
  readonly names: readonly string[];
  readonly processes: Map<string, TestProcess> = new Map();
  /** The connections to the running nodes. */
  readonly terminals: Map<string, Terminal> = new Map();
  /** Additional settings of individual nodes. */
  readonly extraSettings: Map<string, Readonly<Record<string, unknown>>> = new Map();
  /** The site of each bootstrap node, if the cluster has sites. */
  sites: Readonly<Record<string, string>> = {};
  readonly #directory: string;
  readonly #settings: Readonly<Record<string, unknown>>;
  #base = 0;

  /**
   * @param directory contains a data folder for each node
   * @param names the bootstrap nodes, and those that may join later
   */
  constructor(directory: string, names: readonly string[], settings: Readonly<Record<string, unknown>>) {
    this.#directory = directory;
    this.names = names;
    this.#settings = settings;
  }

  async choosePorts(): Promise<void> {
    this.#base = await freePortBase(this.names.length);
  }

  redisPort(name: string): number {
    return this.#base + this.names.indexOf(name);
  }

  httpPort(name: string): number {
    return this.redisPort(name) + 2000;
  }

  url(name: string, path: string): string {
    return `http://127.0.0.1:${this.httpPort(name)}${path}`;
  }

  dataOf(name: string): string {
    return join(this.#directory, name);
  }

  /** Writes the configuration of a node, and returns the arguments that start it. */
  configure(name: string, bootstrapNodes: readonly string[]): readonly string[] {
    const members = bootstrapNodes.map((id) => {
      const respPort = this.redisPort(id);
      return { id, site: this.sites[id], respPort, peerPort: respPort + 1000, httpPort: respPort + 2000 };
    });
    const isBootstrapNode = bootstrapNodes.includes(name);
    const port = this.redisPort(name);
    const own = isBootstrapNode
      ? { members }
      : {
          join: bootstrapNodes.map((id) => `http://127.0.0.1:${this.httpPort(id)}`),
          ports: { resp: port, peer: port + 1000, http: port + 2000 },
        };
    const log = { level: 'debug', format: 'json' };
    const file = join(this.#directory, `${name}.json`);
    writeFileSync(
      file,
      JSON.stringify({
        ...this.#settings,
        ...this.extraSettings.get(name),
        nodeId: name,
        dataDir: this.dataOf(name),
        log,
        ...own,
      }),
    );
    return ['start', '--config', file];
  }

  /** Starts a process, and does not wait. */
  spawn(
    name: string,
    command: readonly string[],
    bootstrapNodes: readonly string[] = this.names,
  ): TestProcess {
    const started = new TestProcess([...command, ...this.configure(name, bootstrapNodes)]);
    this.processes.set(name, started);
    return started;
  }

  async ready(name: string): Promise<void> {
    await this.processes.get(name)!.waitForRedisPort(startedMaxMs);
    this.terminals.set(name, await Terminal.open(this.redisPort(name)));
  }

  /** Chooses the ports, starts the bootstrap nodes, and waits until each is ready. */
  async startAll(command: readonly string[], bootstrapNodes: readonly string[] = this.names): Promise<void> {
    await this.choosePorts();
    await this.start(bootstrapNodes, command, bootstrapNodes);
  }

  /** Starts some nodes, and waits until each is ready. */
  async start(
    names: readonly string[],
    command: readonly string[],
    bootstrapNodes: readonly string[] = this.names,
  ): Promise<void> {
    for (const name of names) this.spawn(name, command, bootstrapNodes);
    for (const name of names) await this.ready(name);
  }

  /** Stops the running nodes together, and starts all with `command`. */
  async restartAll(
    command: readonly string[],
    bootstrapNodes: readonly string[] = this.names,
  ): Promise<void> {
    await Promise.all([...this.terminals.keys()].map((name) => this.stop(name)));
    await this.start(this.names, command, bootstrapNodes);
  }

  /** Waits until an upgraded node reports the members that it waits for. */
  async waitsFor(name: string, members: string): Promise<void> {
    const what = `the upgrade waits for ${members}`;
    await until(async () => (await this.status(name)).reasons[0]?.what === what, what, startedMaxMs);
    await this.processes
      .get(name)!
      .waitForOutput(
        /the upgrade waits for .*stop all nodes of the old release.*"event":"upgrade-waiting"/,
        startedMaxMs,
      );
    assert.equal((await fetch(this.url(name, '/health/ready'))).status, 503);
  }

  /** Closes a node's terminal, and stops the node. After SIGTERM, it must exit cleanly. */
  async stop(name: string, signal: NodeJS.Signals = 'SIGTERM'): Promise<ProcessResult> {
    const terminal = this.terminals.get(name);
    this.terminals.delete(name);
    terminal?.close();
    const ended = await this.processes.get(name)!.end(signal);
    if (signal === 'SIGTERM') assert.equal(ended.code, 0, ended.stdout + ended.stderr);
    return ended;
  }

  async status(name: string): Promise<NodeStatus> {
    return (await (await fetch(this.url(name, '/status'))).json()) as NodeStatus;
  }

  /** Waits until every node reaches all others. They may still be recovering. */
  async connected(): Promise<void> {
    for (const name of this.terminals.keys()) {
      const reachesAll = async (): Promise<boolean> =>
        (await this.status(name)).members.every(({ reachable }) => reachable);
      await until(reachesAll, `${name} reaches the others`, startedMaxMs);
    }
  }

  /** Waits until every node sees all others, and has nothing outstanding. */
  async settled(): Promise<void> {
    for (const name of this.terminals.keys()) {
      let last: NodeStatus | undefined;
      await until(
        async () => {
          last = await this.status(name);
          if (!last.settled) await delay(pollMs);
          return last.settled;
        },
        () => `${name} has nothing outstanding: ${JSON.stringify(last)}`,
        startedMaxMs,
      );
    }
  }

  async ask(name: string, ...words: readonly (string | Uint8Array)[]): Promise<string> {
    return (await this.terminals.get(name)!.ask(...words)).text;
  }

  async end(): Promise<void> {
    for (const terminal of this.terminals.values()) terminal.close();
    await Promise.all([...this.processes.values()].map((each) => each.end('SIGKILL')));
  }
}

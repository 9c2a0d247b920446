/**
 * A cluster of real processes, started by `dure dev`. A test can kill a node, and restart it with the command line in
 * `cluster.json`.
 */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterFile, ClusterNode } from '../../src/main/dev/files.ts';
import { freePortBase } from './ports.ts';
import { DURE, isAlive, TestProcess } from './process.ts';
import { until } from './wait.ts';

export interface ClusterOptions {
  readonly nodes?: number;
  /** Additional flags for `dure dev`. */
  readonly flags?: readonly string[];
  /**
   * Raises the timeouts, so that a node that a busy machine stalls for seconds causes no `UNKNOWN` or `TRYAGAIN`. For tests of
   * replies, not of timing. A killed node is still noticed at once, because its connections close.
   */
  readonly hasLongTimeouts?: boolean;
}

/** The flags of `hasLongTimeouts`. */
export const LONG_TIMEOUT_FLAGS: readonly string[] = [
  '--limits-request-timeout-ms',
  '20s',
  '--limits-silence-max-ms',
  '20s',
];

/** Flags for tests that freeze nodes. A node may stall for a second, but a frozen one is soon declared down. */
export const FREEZE_TIMEOUT_FLAGS: readonly string[] = [
  ...['--limits-request-timeout-ms', '10s'],
  ...['--limits-silence-max-ms', '3s'],
];

export class TestCluster {
  /** The data directory, removed by `close`. */
  readonly directory: string;
  readonly port: number;
  readonly count: number;
  readonly #flags: readonly string[];
  /** Restarted nodes, which are not children of `dure dev`. */
  readonly #restarted: Map<number, TestProcess> = new Map();
  readonly #started: TestProcess[] = [];
  dev: TestProcess;

  private constructor(directory: string, port: number, options: ClusterOptions) {
    this.directory = directory;
    this.port = port;
    this.count = options.nodes ?? 3;
    this.#flags = [...(options.hasLongTimeouts ? LONG_TIMEOUT_FLAGS : []), ...(options.flags ?? [])];
    this.dev = this.#startDev();
  }

  /** Starts a cluster in an empty directory and waits until it is ready. */
  static async start(options: ClusterOptions = {}): Promise<TestCluster> {
    const directory = mkdtempSync(join(tmpdir(), 'dure-test-'));
    const cluster = new TestCluster(directory, await freePortBase(options.nodes ?? 3), options);
    try {
      await cluster.ready();
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  #start(argv: readonly string[]): TestProcess {
    const started = new TestProcess(argv);
    this.#started.push(started);
    return started;
  }

  #startDev(): TestProcess {
    const own = ['--nodes', String(this.count), '--port', String(this.port), '--data-dir', this.directory];
    return this.#start([...DURE, 'dev', ...own, '--log-format', 'pretty', ...this.#flags]);
  }

  async ready(): Promise<void> {
    await this.dev.waitForOutput(/Stop: {2}Ctrl-C/);
    const { stdout, stderr } = this.dev;
    if (stdout.includes('not running')) throw new Error(`a node did not start:\n${stdout}\n${stderr}`);
  }

  file(): ClusterFile {
    return JSON.parse(readFileSync(join(this.directory, 'cluster.json'), 'utf8')) as ClusterFile;
  }

  node(index: number): ClusterNode {
    return this.file().nodes[index]!;
  }

  respPort(index: number): number {
    return this.port + index;
  }

  /** Sends a signal to one node, and waits until it has exited. */
  async kill(index: number, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const restarted = this.#restarted.get(index);
    if (restarted !== undefined) {
      await restarted.end(signal);
      this.#restarted.delete(index);
      return;
    }
    const { pid } = this.node(index);
    process.kill(pid, signal);
    await until(() => !isAlive(pid), `process ${pid} of node ${index} has exited`);
  }

  /** Restarts a killed node, and waits until it is ready. */
  async restart(index: number, flags: readonly string[] = []): Promise<TestProcess> {
    const started = this.#start([...this.node(index).argv, '--log-format', 'json', ...flags]);
    this.#restarted.set(index, started);
    await started.waitForOutput(/node-ready/);
    return started;
  }

  /** Restarts all nodes on their data, after `dure dev` has exited. */
  async restartAll(): Promise<void> {
    this.dev = this.#startDev();
    await this.ready();
  }

  /** Stops everything as Ctrl-C does. */
  async stop(): Promise<void> {
    for (const started of this.#restarted.values()) await started.end();
    this.#restarted.clear();
    await this.dev.end('SIGTERM');
  }

  /** Stops all nodes and removes the data. Throws if a node has crashed or met a bug in a command, which the other nodes would otherwise hide. */
  async close(): Promise<void> {
    try {
      await this.stop();
      for (const { stdout, stderr } of this.#started) {
        const crash = /^.*\b(crashed|command-failed)\b[\s\S]{0,2000}/m.exec(stdout + stderr);
        if (crash !== null) throw new Error(`a node has crashed: ${crash[0]}`);
      }
    } finally {
      rmSync(this.directory, { recursive: true, force: true, maxRetries: 3 });
    }
  }
}

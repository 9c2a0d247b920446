/**
 * A `redis-server` on loopback, in a temporary directory. It is Redis 7.2, unless the test asks for a later
 * server or `DURE_TEST_REDIS_SERVER` names another program.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { freePortBase } from './ports.ts';
import { TestProcess } from './process.ts';
import { reference } from './tools.ts';

export type ServerName = 'redis-server' | 'redis-8' | 'valkey-server';

export class RedisServer {
  readonly port: number;
  readonly #process: TestProcess;
  readonly #directory: string;

  private constructor(port: number, process: TestProcess, directory: string) {
    this.port = port;
    this.#process = process;
    this.#directory = directory;
  }

  /** @param flags additional arguments. In cluster mode, the next port is its cluster bus */
  static async start(flags: readonly string[] = [], name: ServerName = 'redis-server'): Promise<RedisServer> {
    const directory = await mkdtemp(path.join(tmpdir(), 'dure-redis-'));
    const port = await freePortBase(2);
    const common = ['--port', String(port), '--bind', '127.0.0.1', '--dir', directory];
    const isNode = flags.includes('--cluster-enabled');
    const bus = isNode ? ['--cluster-port', String(port + 1)] : [];
    const started = new TestProcess([
      (name === 'redis-server' ? process.env.DURE_TEST_REDIS_SERVER : undefined) ?? reference(name),
      ...common,
      ...bus,
      '--save',
      '',
      '--daemonize',
      'no',
      ...flags,
    ]);
    const server = new RedisServer(port, started, directory);
    try {
      await started.waitForOutput(/Ready to accept connections/);
    } catch (error) {
      await server.end();
      throw error;
    }
    return server;
  }

  /** Its log so far. */
  get output(): string {
    return this.#process.stdout;
  }

  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#process.child.kill(signal);
  }

  async end(): Promise<void> {
    await this.#process.end('SIGKILL');
    await rm(this.#directory, { recursive: true, force: true });
  }
}

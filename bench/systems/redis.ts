/**
 * Redis as a measured system, or Valkey if that provides the `redis-server` on the PATH: a master and two replicas, each with
 * an append-only file. Writes are followed by WAIT 1, so that two of three servers have them at the reply, as with W=2. That
 * still promises less: WAIT does not undo a write that too few replicas have, and does not wait for a replica's fsync.
 */

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { ask, freePort, loopback, type Started, start, until, versionOf } from './processes.ts';
import { type Starter, type System, type SystemStart, target } from './system.ts';

function startOne(port: number, options: SystemStart, name: string, extra: readonly string[]): Started {
  const directory = join(options.directory, name.replace(' ', '-'));
  mkdirSync(directory, { recursive: true });
  const args = ['--port', String(port), '--bind', loopback, '--dir', directory, '--save', '', ...extra];
  return start(name, 'redis-server', args, join(directory, 'output.txt'));
}

/** Returns the name and version of `redis-server`, such as `Valkey 9.1.0`, or undefined if it is not installed. */
export function redisVersion(): string | undefined {
  return versionOf('redis-server', '--version')?.replace(/ server v=(\S+).*/, ' $1');
}

const productName = (): string => redisVersion()!.split(' ')[0]!;

/** Returns true once the master has two replicas, and accepts writes. */
export async function isReplicated(port: number): Promise<boolean> {
  const info = await ask(port, 'INFO', 'replication');
  // Kvrocks lists only replicas that are online, without a state.
  const online = info.match(/^slave\d:(?!.*state=(?!online))/gm) ?? [];
  return online.length === 2 && (await ask(port, 'SET', 'ready', '1')) === '+OK';
}

async function startSingle(options: SystemStart): Promise<System> {
  const port = await freePort();
  const server = startOne(port, options, 'redis single', ['--appendonly', 'no']);
  await until([server], async () => (await ask(port, 'PING')) === '+PONG');
  return {
    name: 'redis',
    label: `${productName()}, 1 server, no disk`,
    protocol: 'resp',
    targets: [target(port)],
    waitReplicas: 0,
    processes: [server],
  };
}

async function startReplicated(options: SystemStart): Promise<System> {
  const fsync = options.durability === 'always' ? 'always' : 'everysec';
  const common = ['--appendonly', 'yes', '--appendfsync', fsync, '--repl-diskless-sync-delay', '0'];
  const port = await freePort();
  const master = startOne(port, options, 'redis master', common);
  await until([master], async () => (await ask(port, 'PING')) === '+PONG');
  const replicas: Started[] = [];
  for (const name of ['redis replica1', 'redis replica2']) {
    const extra = [...common, '--replicaof', `${loopback} ${port}`];
    replicas.push(startOne(await freePort(), options, name, extra));
  }
  const processes = [master, ...replicas];
  await until(processes, () => isReplicated(port));
  return {
    name: 'redis',
    label: `${productName()}, 2 replicas, ${options.isRead ? 'GET at the master' : `${fsync}, WAIT 1`}`,
    protocol: 'resp',
    targets: [target(port)],
    waitReplicas: 1,
    processes,
  };
}

export const startRedis: Starter = (options) =>
  options.durability === 'memory' ? startSingle(options) : startReplicated(options);

/**
 * Redis as a measured system, or Valkey if that provides the `redis-server` on the PATH: a master and two replicas, each with
 * an append-only file. Writes are followed by WAIT 1, so that two of three servers have them at the reply, as with W=2. Under
 * `always` it is WAITAOF 1 1, so that both have synced them. Neither undoes a write that too few replicas have.
 */

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Target } from '../load/job.ts';
import { type Machine, startOn, THIS_MACHINE } from './machine.ts';
import { ask, freePort, type Started, until, versionOf } from './processes.ts';
import { type Starter, type System, type SystemStart, target } from './system.ts';

function startOne(
  port: number,
  options: SystemStart,
  name: string,
  extra: readonly string[],
  machine: Machine = THIS_MACHINE,
): Started {
  const directory = join(options.directory, name.replace(' ', '-'));
  mkdirSync(directory, { recursive: true });
  const network = ['--port', String(port), '--bind', machine.host, '--protected-mode', 'no'];
  const args = [...network, '--dir', machine.dataDirectory ?? directory, '--save', '', ...extra];
  return startOn(machine, name, ['redis-server', ...args], join(directory, 'output.txt'));
}

/** Returns the name and version of `redis-server`, such as `Valkey 9.1.0`, or undefined if it is not installed. */
export function redisVersion(): string | undefined {
  return versionOf('redis-server', '--version')?.replace(/ server v=(\S+).*/, ' $1');
}

const productName = (): string => redisVersion()!.split(' ')[0]!;

/** Returns true once the master has two replicas, and accepts writes. */
export async function isReplicated(master: number | Target): Promise<boolean> {
  const info = await ask(master, 'INFO', 'replication');
  // Kvrocks lists only replicas that are online, without a state.
  const online = info.match(/^slave\d:(?!.*state=(?!online))/gm) ?? [];
  return online.length === 2 && (await ask(master, 'SET', 'ready', '1')) === '+OK';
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

/** @param machines those of the master and of its replicas */
export async function startReplicated(
  options: SystemStart,
  machines: readonly Machine[] = [THIS_MACHINE, THIS_MACHINE, THIS_MACHINE],
): Promise<System> {
  const fsync = options.durability === 'always' ? 'always' : 'everysec';
  const common = ['--appendonly', 'yes', '--appendfsync', fsync, '--repl-diskless-sync-delay', '0'];
  const master = { host: machines[0]!.host, port: await freePort() };
  const processes = [startOne(master.port, options, 'redis master', common, machines[0])];
  await until(processes, async () => (await ask(master, 'PING')) === '+PONG');
  for (const at of [1, 2]) {
    const extra = [...common, '--replicaof', `${master.host} ${master.port}`];
    processes.push(startOne(await freePort(), options, `redis replica${at}`, extra, machines[at]));
  }
  await until(processes, () => isReplicated(master));
  const waitsForFsync = fsync === 'always';
  const wait = waitsForFsync ? 'WAITAOF 1 1' : 'WAIT 1';
  return {
    name: 'redis',
    label: `${productName()}, 2 replicas, ${options.isRead ? 'GET at the master' : `${fsync}, ${wait}`}`,
    protocol: 'resp',
    targets: [master],
    waitReplicas: 1,
    waitsForFsync,
    processes,
  };
}

export const startRedis: Starter = (options) =>
  options.durability === 'memory' ? startSingle(options) : startReplicated(options);

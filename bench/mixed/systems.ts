/** The two highly available systems of the mixed workload, each with ioredis clients. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis, type RedisOptions } from 'ioredis';
import { startNodes } from '../cluster/dure-nodes.ts';
import { ask, freePort, start, type TestProcess, until } from '../cluster/processes.ts';
import { loopback } from '../cluster/system.ts';
import { startRedis } from '../cluster/system-redis.ts';
import type { Clients } from './workload.ts';

export interface MixedSystem extends Clients {
  readonly label: string;
  /** The process to kill: the master, or any node. */
  readonly victim: TestProcess;
}

export interface MixedOptions {
  readonly directory: string;
  readonly connections: number;
  readonly isBuilt: boolean;
  /** Sentinel's `down-after-milliseconds`. */
  readonly downAfterMs: number;
}

/** A request that is not answered within this time has failed. All other options have their defaults. */
const commandTimeout = 1000;

function connect(options: Pick<RedisOptions, 'host' | 'port' | 'sentinels' | 'name'>): Redis {
  const connection = new Redis({ ...options, commandTimeout });
  // Failures are counted by request.
  connection.on('error', () => {});
  return connection;
}

/** Three nodes. Connections are spread over them, and a broken one goes to the next, as behind a load balancer. */
export async function startDure({ directory, connections, isBuilt }: MixedOptions): Promise<MixedSystem> {
  const { respPorts, processes } = await startNodes({ count: 3, directory, isBuilt });
  const connectTo = (first: number): Redis => {
    let at = first;
    const connection = connect({ host: loopback, port: respPorts[at % respPorts.length]! });
    connection.on('reconnecting', () => {
      connection.options.port = respPorts[++at % respPorts.length]!;
    });
    return connection;
  };
  return {
    label: 'Dure, 3 nodes',
    connections: Array.from({ length: connections }, (_, at) => connectTo(at)),
    waitReplicas: 0,
    victim: processes[0]!,
  };
}

/** A master, two replicas and three Sentinels. */
export async function startSentinel(options: MixedOptions): Promise<MixedSystem> {
  const { directory, connections, downAfterMs } = options;
  const redis = await startRedis({
    durability: 'interval',
    isRead: false,
    directory,
    profile: false,
    dureFlags: [],
  });
  const sentinels: { host: string; port: number }[] = [];
  const processes: TestProcess[] = [];
  for (const name of ['sentinel1', 'sentinel2', 'sentinel3']) {
    const [own, port] = [join(directory, name), await freePort()];
    const file = join(own, 'sentinel.conf');
    mkdirSync(own);
    const lines = [
      `sentinel monitor main ${loopback} ${redis.targets[0]!.port} 2`,
      `sentinel down-after-milliseconds main ${downAfterMs}`,
    ];
    writeFileSync(file, `${lines.join('\n')}\n`);
    const args = [file, '--sentinel', '--port', String(port), '--bind', loopback, '--dir', own];
    processes.push(start(name, 'redis-server', args, join(own, 'output.txt')));
    sentinels.push({ host: loopback, port });
  }
  await until(processes, async () => {
    const infos = await Promise.all(sentinels.map(({ port }) => ask(port, 'INFO', 'sentinel')));
    return infos.every((info) => info.includes('slaves=2,sentinels=3'));
  });
  return {
    label: `${redis.label}, Sentinel`,
    connections: Array.from({ length: connections }, () => connect({ sentinels, name: 'main' })),
    waitReplicas: redis.waitReplicas,
    victim: redis.processes[0]!,
  };
}

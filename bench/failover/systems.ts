/** The two highly available systems of the failover benchmark, each with ioredis clients. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis, type RedisOptions } from 'ioredis';
import { startNodes } from '../systems/dure-nodes.ts';
import { ask, freePort, loopback, type Started, start, startedAs, until } from '../systems/processes.ts';
import { isReplicated, startRedis } from '../systems/redis.ts';
import type { Clients } from './workload.ts';

export interface FailoverSystem extends Clients {
  readonly label: string;
  /** Returns the process that executes the writes now: the leader of Dure's group, or the master. */
  leader(): Promise<Started>;
  /** Waits until all three servers are up and know each other, and the clients are connected as at the start. */
  recover(): Promise<void>;
}

/** A request fails, and a silent connection is closed, after this time. */
const timeoutMs = 1000;
/** By default ioredis backs off for up to 5 s, which would add to the longer outage. */
const reconnectMs = 100;

function connect(options: Pick<RedisOptions, 'host' | 'port' | 'sentinels' | 'name'>): Redis {
  const connection = new Redis({
    ...options,
    commandTimeout: timeoutMs,
    socketTimeout: timeoutMs,
    retryStrategy: () => reconnectMs,
  });
  // Failures are counted by request.
  connection.on('error', () => {});
  return connection;
}

/** Three nodes. Connections are spread over them, and a broken one goes to the next, as behind a load balancer. */
export async function startDure(
  directory: string,
  connections: number,
  isBuilt: boolean,
): Promise<FailoverSystem> {
  const { respPorts, processes } = await startNodes({ count: 3, directory, isBuilt });
  /** For each connection, its node, modulo 3. */
  const nodeOf = Array.from({ length: connections }, (_, at) => at);
  const clients = nodeOf.map((first, at) => {
    const connection = connect({ host: loopback, port: respPorts[first % 3]! });
    connection.on('reconnecting', () => {
      connection.options.port = respPorts[++nodeOf[at]! % 3]!;
    });
    return connection;
  });
  const views = (): Promise<string[]> => Promise.all(respPorts.map((port) => ask(port, 'CLUSTER', 'NODES')));
  return {
    label: 'Dure, 3 nodes',
    connections: clients,
    waitReplicas: 0,
    leader: async () => {
      let port = 0;
      // Three nodes are one group, and the master of slot 0 is its leader. All nodes must name the same.
      await until([], async () => {
        const named = (await views()).map((view) => Number(/:(\d+)@.* connected 0-/.exec(view)?.[1]));
        port = named[0]!;
        return named.every((each) => each === port);
      });
      return startedAs(processes[respPorts.indexOf(port)]!.name);
    },
    recover: async () => {
      await until([], async () => (await views()).every((view) => !view.includes('fail')));
      // A restarted node has no connections, so its next failure would affect no client.
      await Promise.all(
        clients.map((connection, at) => {
          nodeOf[at] = at - 1;
          connection.disconnect(true);
          return new Promise((resolve) => connection.once('ready', resolve));
        }),
      );
    },
  };
}

/** A master, two replicas and three Sentinels. */
export async function startSentinel(
  directory: string,
  connections: number,
  downAfterMs: number,
): Promise<FailoverSystem> {
  const redis = await startRedis({ directory, durability: 'interval' });
  const sentinels: { host: string; port: number }[] = [];
  const processes: Started[] = [];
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
  /** Waits until all Sentinels know each other and both replicas, and name the same master. */
  const masterPort = async (): Promise<number> => {
    let port = 0;
    await until(processes, async () => {
      const infos = await Promise.all(sentinels.map((sentinel) => ask(sentinel.port, 'INFO', 'sentinel')));
      const named = infos.map((info) => Number(/status=ok,.*:(\d+),slaves=2,sentinels=3/.exec(info)?.[1]));
      port = named[0]!;
      return named.every((each) => each === port);
    });
    return port;
  };
  await masterPort();
  return {
    label: `${redis.label}, Sentinel`,
    connections: Array.from({ length: connections }, () => connect({ sentinels, name: 'main' })),
    waitReplicas: redis.waitReplicas,
    leader: async () => {
      const port = String(await masterPort());
      return startedAs(redis.processes.find(({ child }) => child.spawnargs.includes(port))!.name);
    },
    recover: () => until(processes, async () => isReplicated(await masterPort())),
  };
}

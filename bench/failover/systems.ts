/** The two highly available systems of the failover benchmark, each with ioredis clients. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis, type RedisOptions } from 'ioredis';
import type { Target } from '../load/job.ts';
import { startNodes } from '../systems/dure-nodes.ts';
import { type Machine, startOn } from '../systems/machine.ts';
import { ask, freePort, loopback, type Started, until } from '../systems/processes.ts';
import { isReplicated, redisVersion, startReplicated } from '../systems/redis.ts';
import type { Durability } from '../systems/system.ts';
import type { Clients } from './workload.ts';

export interface Setup {
  readonly directory: string;
  /** Three, one for each server. */
  readonly machines: readonly Machine[];
  readonly connections: number;
  /** A request fails, and a silent connection is closed, after this time. */
  readonly timeoutMs: number;
  /** Of both systems: `interval` is `appendfsync everysec`. */
  readonly durability: Exclude<Durability, 'memory'>;
}

export interface FailoverSystem extends Clients {
  readonly label: string;
  /** Returns the machine of a connection after `settle`, or undefined if all connections follow the leader. */
  machineOf(connection: number): number | undefined;
  /** Returns the process that executes the writes now: the leader of Dure's group, or the master. */
  leader(): Promise<{ machine: number; server: Started }>;
  /** Waits until all three servers are up and have caught up, and the clients are connected as at the start. */
  settle(): Promise<void>;
}

/** By default ioredis backs off for up to 5 s, which would add to the longer outage. */
const reconnectMs = 100;

function connect(
  options: Pick<RedisOptions, 'host' | 'port' | 'sentinels' | 'name'>,
  timeoutMs: number,
): Redis {
  const connection = new Redis({
    ...options,
    commandTimeout: timeoutMs,
    socketTimeout: timeoutMs,
    // A stalled server may still run the first copy of a resent write, which would undo a later one.
    autoResendUnfulfilledCommands: false,
    retryStrategy: () => reconnectMs,
  });
  // Failures are counted by request.
  connection.on('error', () => {});
  return connection;
}

/** Three nodes. Connections are spread over them, and a broken one goes to the next, as behind a load balancer. */
export async function startDure(
  { directory, machines, connections, timeoutMs, durability }: Setup,
  isBuilt: boolean,
  source: string | undefined,
): Promise<FailoverSystem> {
  // The other addresses are those of a testbed, which nothing else reaches.
  const settings = {
    storage: { durability },
    ...(machines[0]!.host === loopback ? {} : { insecure: true, protectedMode: false }),
  };
  const options = { count: 3, directory, machines, settings, isBuilt, source };
  const { respPorts, httpPorts, processes } = await startNodes(options);
  const nodes = machines.map(({ host }, at) => ({ host, port: respPorts[at]! }));
  /** For each connection, its node, modulo 3. */
  const nodeOf = Array.from({ length: connections }, (_, at) => at);
  const clients = nodeOf.map((first, at) => {
    const connection = connect(nodes[first % 3]!, timeoutMs);
    connection.on('reconnecting', () => Object.assign(connection.options, nodes[++nodeOf[at]! % 3]));
    return connection;
  });
  const views = (): Promise<string[]> => Promise.all(nodes.map((node) => ask(node, 'CLUSTER', 'NODES')));
  const isReady = async ({ host }: Target, at: number): Promise<boolean> =>
    (await fetch(`http://${host}:${httpPorts[at]}/health/ready`)).ok;
  return {
    label: durability === 'always' ? 'Dure' : `Dure, ${durability}`,
    connections: clients,
    waitReplicas: 0,
    machineOf: (connection) => connection % 3,
    leader: async () => {
      let port = 0;
      // Three nodes are one group, and the master of slot 0 is its leader. All nodes must name the same.
      await until([], async () => {
        const named = (await views()).map((view) => Number(/:(\d+)@.* connected 0-/.exec(view)?.[1]));
        port = named[0]!;
        return named.every((each) => each === port);
      });
      const machine = respPorts.indexOf(port);
      return { machine, server: processes[machine]! };
    },
    settle: async () => {
      await until([], async () => (await views()).every((view) => !view.includes('fail')));
      await until(processes, async () => (await Promise.all(nodes.map(isReady))).every(Boolean));
      // A client may have moved during the warm-up.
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

/** A master and two replicas, each with a Sentinel on its machine. The Sentinels' files are not on the data disks. */
export async function startSentinel(
  { directory, machines, connections, timeoutMs, durability }: Setup,
  downAfterMs: number,
): Promise<FailoverSystem> {
  const redis = await startReplicated({ directory, durability }, machines);
  const first = redis.targets[0]!;
  const sentinels: Target[] = [];
  const processes: Started[] = [];
  for (const [at, machine] of machines.entries()) {
    const name = `sentinel${at + 1}`;
    const own = join(directory, name);
    const port = await freePort();
    const file = join(own, 'sentinel.conf');
    mkdirSync(own);
    const lines = [
      `sentinel monitor main ${first.host} ${first.port} 2`,
      `sentinel down-after-milliseconds main ${downAfterMs}`,
    ];
    writeFileSync(file, `${lines.join('\n')}\n`);
    const args = [file, '--sentinel', '--port', String(port), '--bind', machine.host, '--dir', own];
    processes.push(startOn(machine, name, ['redis-server', ...args], join(own, 'output.txt')));
    sentinels.push({ host: machine.host, port });
  }
  /** Waits until all Sentinels know each other and both replicas, and name the same master. */
  const findMaster = async (): Promise<Target & { machine: number }> => {
    let port = 0;
    await until(processes, async () => {
      const infos = await Promise.all(sentinels.map((sentinel) => ask(sentinel, 'INFO', 'sentinel')));
      const named = infos.map((info) => Number(/status=ok,.*:(\d+),slaves=2,sentinels=3/.exec(info)?.[1]));
      port = named[0]!;
      return named.every((each) => each === port);
    });
    const machine = redis.processes.findIndex(({ child }) => child.spawnargs.includes(String(port)));
    return { machine, host: machines[machine]!.host, port };
  };
  await findMaster();
  return {
    label: redisVersion()!.split(' ')[0]!,
    connections: Array.from({ length: connections }, () => connect({ sentinels, name: 'main' }, timeoutMs)),
    waitReplicas: redis.waitReplicas,
    machineOf: () => undefined,
    leader: async () => {
      const { machine } = await findMaster();
      return { machine, server: redis.processes[machine]! };
    },
    settle: () => until(processes, async () => isReplicated(await findMaster())),
  };
}

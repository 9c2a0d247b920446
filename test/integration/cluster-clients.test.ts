/**
 * Redis Cluster clients with default settings, while one node joins and another leaves. No call fails, and the slot
 * maps (CLUSTER SLOTS, SHARDS, NODES) match the topology.
 */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { after, before, describe, it, type TestContext } from 'node:test';
import { Cluster, Redis } from 'ioredis';
import { createCluster } from 'redis';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import type { NodeStatus } from '../../src/node/api/status.ts';
import type { NemesisCluster, NemesisNode } from '../nemesis/cluster.ts';
import { FaultFreeCluster } from '../nemesis/fault-free-cluster.ts';
import { decommission, topologyOf } from '../nemesis/members.ts';
import { skipWithout } from '../support/tools.ts';
import { delay, until } from '../support/wait.ts';

const host = '127.0.0.1';
/** The concurrent calls of each client. */
const callers = 8;
const rows = 4000;
const valueBytes = 1024;
const changeMaxMs = 90_000;
/** The slot maps must be correct this long after an epoch takes effect, or after a member was last slow. */
const mapMaxMs = 1000;
const slotCount = 16_384;

/** The part of a client that this test uses. */
interface ClusterClient {
  readonly name: string;
  set(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<string | null>;
  close(): Promise<void>;
}

function ioredisCluster(ports: readonly number[]): ClusterClient {
  const client = new Cluster(ports.map((port) => ({ host, port })));
  client.on('error', () => {});
  return {
    name: 'ioredis Cluster',
    set: (key, value) => client.set(key, value),
    get: (key) => client.get(key),
    close: async () => client.disconnect(),
  };
}

async function nodeRedisCluster(ports: readonly number[], refreshMs = 5000): Promise<ClusterClient> {
  const client = createCluster({
    rootNodes: ports.map((port) => ({ url: `redis://${host}:${port}` })),
    topologyRefreshOnReconnectionAttemptStrategy: refreshMs,
  });
  client.on('error', () => {});
  await client.connect();
  return {
    name: 'node-redis cluster',
    set: (key, value) => client.set(key, value),
    get: async (key) => (await client.get(key)) as string | null,
    close: async () => client.destroy(),
  };
}

/** Concurrent callers, each of which runs sequential commands and checks their replies. */
class Load {
  readonly client: ClusterClient;
  readonly errors: string[] = [];
  calls = 0;
  slowestMs = 0;
  #isOver = false;
  #callers: Promise<void>[] = [];

  constructor(client: ClusterClient) {
    this.client = client;
  }

  begin(): void {
    this.#callers = Array.from({ length: callers }, (_, caller) => this.#run(caller));
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#callers);
  }

  async #run(caller: number): Promise<void> {
    const { client } = this;
    /** The values that a key may have: the last acknowledged one, and later ones of unknown outcome. */
    const possible = new Map<string, readonly (string | null)[]>();
    for (let round = 0; !this.#isOver; round++) {
      const key = `${client.name}:${caller}:${round % 500}`;
      const value = `v${round}`;
      const isAcknowledged = await this.#call(`set ${key}`, () => client.set(key, value), ['OK']);
      possible.set(key, isAcknowledged ? [value] : [...(possible.get(key) ?? [null]), value]);
      await this.#call(`get ${key}`, () => client.get(key), possible.get(key)!);
      await delay(4);
    }
  }

  /** Returns true if the reply is one of `wanted`, and otherwise records an error. */
  async #call(
    label: string,
    call: () => Promise<unknown>,
    wanted: readonly (string | null)[],
  ): Promise<boolean> {
    this.calls++;
    const errorsBefore = this.errors.length;
    const from = performance.now();
    try {
      const answer = (await call()) as string | null;
      if (!wanted.includes(answer))
        this.errors.push(`${label}: ${String(answer)} where ${wanted.join(' or ')} was expected`);
    } catch (error) {
      this.errors.push(`${label}: ${String(error)}`);
    }
    this.slowestMs = Math.max(this.slowestMs, performance.now() - from);
    return this.errors.length === errorsBefore;
  }
}

/** The RESP ports of the replicas of each slot, sorted. The last slots are left out: a node that leads nothing has one. */
type SlotMap = readonly (readonly number[])[];

function mapOfTopology({ lists, members }: TopologyResponse): SlotMap {
  const { ids, read } = lists!;
  const portOf = new Map(members.map(({ id, respPort }) => [id, respPort!]));
  const slotsEach = slotCount / read.length;
  return Array.from({ length: slotCount - 8 }, (_, slot) =>
    read[Math.floor(slot / slotsEach)]!.map((index) => portOf.get(ids[index]!)!).sort(),
  );
}

/** Returns a node's slot map, and asserts that CLUSTER SLOTS, SHARDS and NODES agree on it. */
async function mapOfClients(client: Redis): Promise<SlotMap> {
  const map: number[][] = new Array(slotCount);
  const names = ['SLOTS', 'SHARDS', 'NODES'];
  const replies = await client.pipeline(names.map((name) => ['cluster', name])).exec();
  const [slots, shards, text] = replies!.map(([, reply]) => reply) as [unknown[][], unknown[][], string];
  for (const [from, to, ...nodes] of slots) {
    const ports = nodes.map((node) => Number((node as readonly unknown[])[1]));
    for (let slot = Number(from); slot <= Number(to); slot++) map[slot] = ports;
  }
  // Slot 0 lists all nodes, beginning with the replicas of its partition.
  assert.deepEqual(new Set(map[0]), new Set(map.flat()));
  map[0] = map[0]!.slice(0, map[1]!.length);
  for (const shard of shards) {
    const [, ranges, , nodes] = shard as [string, readonly number[], string, readonly unknown[][]];
    const ports = nodes.map((node) => Number(node[node.indexOf('port') + 1]));
    for (let i = 0; i < ranges.length; i += 2) {
      assert.deepEqual(map[ranges[i]!], ports, `SHARDS and SLOTS of slot ${ranges[i]}`);
    }
  }
  const lines = text.trim().split('\n');
  for (const line of lines) {
    const [, address, , , , , , , ...ranges] = line.split(' ') as [string, string, ...string[]];
    const port = Number(/:(\d+)@/.exec(address)![1]);
    for (const range of ranges) assert.equal(map[Number(range.split('-')[0])]![0], port, `NODES: ${line}`);
  }
  return map.slice(0, slotCount - 8).map((ports) => ports.toSorted());
}

/** A busy machine can make a member slow, and the slot map then leaves it out. */
async function seesSlowMember({ httpPort }: NemesisNode): Promise<boolean> {
  const { members } = (await (await fetch(`http://${host}:${httpPort}/status`)).json()) as NodeStatus;
  return members.some(({ slowMs }) => slowMs !== undefined);
}

/** Waits until all nodes have a steady epoch with this many members, and then checks their slot maps. */
async function untilSteady(test: TestContext, cluster: NemesisCluster, members: number): Promise<void> {
  const deadline = performance.now() + changeMaxMs;
  const answers = async (): Promise<readonly (TopologyResponse | undefined)[]> =>
    Promise.all(cluster.nodes.map((node) => topologyOf(node, '?lists=true')));
  let seen = await answers();
  while (!seen.every((answer) => answer?.phase === 'steady' && answer.members.length === members)) {
    if (performance.now() > deadline) throw new Error(`no steady epoch of ${members} members`);
    await delay(20);
    seen = await answers();
  }
  const inForceAt = performance.now();
  const wanted = mapOfTopology(seen[0]!);
  await Promise.all(
    cluster.nodes.map(async (node) => {
      const client = new Redis({ host, port: node.respPort });
      let shown = await mapOfClients(client);
      let dueAt = inForceAt + mapMaxMs;
      while (JSON.stringify(shown) !== JSON.stringify(wanted)) {
        if (await seesSlowMember(node)) dueAt = performance.now() + mapMaxMs;
        if (performance.now() > Math.min(dueAt, deadline)) break;
        await delay(20);
        shown = await mapOfClients(client);
      }
      client.disconnect();
      assert.deepEqual(shown, wanted, `the map of ${node.name} in epoch ${seen[0]!.epoch}`);
    }),
  );
  test.diagnostic(
    `epoch ${seen[0]!.epoch}: all slot maps correct after ${Math.round(performance.now() - inForceAt)} ms`,
  );
}

async function fill(port: number): Promise<void> {
  const client = new Redis({ host, port });
  const value = 'v'.repeat(valueBytes);
  for (let i = 0; i < rows; i += 200) {
    await Promise.all(Array.from({ length: 200 }, (_, j) => client.set(`row:${i + j}`, value)));
  }
  client.disconnect();
}

/** The most calls that node-redis may fail by closing a socket itself. */
const closedCallsMax = 10;

function isClosed(error: string): boolean {
  return /Socket closed unexpectedly|Disconnects client|The client is closed/.test(error);
}

describe('Redis Cluster clients during membership changes', () => {
  let fixture: FaultFreeCluster | undefined;
  let cluster: NemesisCluster;

  before(async () => {
    // Few partitions, because comparing them takes most of the time of a change.
    fixture = await FaultFreeCluster.open({
      name: 'clients',
      nodes: 3,
      spares: 2,
      settings: { partitions: 128 },
    });
    ({ cluster } = fixture);
    await fill(fixture.ports[0]!);
  });
  after(() => fixture?.close());

  it('ioredis Cluster and node-redis cluster get no error while a node joins and one of their seeds leaves', async (test) => {
    const ports = cluster.nodes.map(({ respPort }) => respPort);
    const loads = [new Load(ioredisCluster(ports)), new Load(await nodeRedisCluster(ports))];
    test.after(async () => {
      for (const { client } of loads) await client.close();
    });
    const progress = (): Promise<void> => {
      const before = loads.map(({ calls }) => calls);
      return until(
        () => loads.every(({ calls }, at) => calls > before[at]! + 500),
        'both clients make calls',
      );
    };
    for (const load of loads) load.begin();
    await progress();
    await cluster.join();
    await untilSteady(test, cluster, 4);
    await progress();
    await decommission(cluster, cluster.nodes[1]!, changeMaxMs);
    await untilSteady(test, cluster, 3);
    await progress();
    for (const load of loads) await load.end();
    for (const { client, calls, errors, slowestMs } of loads) {
      test.diagnostic(
        `${client.name}: ${calls} calls, ${errors.length} errors, slowest ${Math.round(slowestMs)} ms`,
      );
    }
    // When node-redis learns that a node has left, it closes that socket with calls in flight, which fail whatever the
    // server does. That is rare (none in most runs, 2 of 18,702 calls in one), and no other error is tolerated. The
    // next read allows for the unknown outcome of such a write.
    for (const { client, errors } of loads) {
      const closed = client.name.includes('node-redis') ? errors.filter(isClosed) : [];
      assert.ok(closed.length <= closedCallsMax, `${closed.length} calls on closed sockets: ${closed[0]}`);
      assert.deepEqual(errors.filter((error) => !closed.includes(error)).slice(0, 5), []);
    }
    assert.deepEqual(cluster.crashes, []);
  });

  // redis-benchmark fetches the slot map once, and exits if a node in it goes away, with Redis too. So the node that
  // leaves is one that joined after the benchmark began.
  it('redis-benchmark --cluster keeps running while a node joins and leaves again', {
    skip: skipWithout('redis-benchmark'),
  }, async (test) => {
    const { respPort } = cluster.nodes[0]!;
    const words = [
      '--cluster',
      '-p',
      String(respPort),
      '-t',
      'set,get',
      '-n',
      '20000',
      '-r',
      '1000',
      '-c',
      '6',
    ];
    const child = spawn('redis-benchmark', [...words, '-l'], { stdio: ['ignore', 'ignore', 'pipe'] });
    let stderr = '';
    child.stderr.on('data', (bytes) => {
      stderr += bytes;
    });
    // The benchmark's progress output is buffered, so ask the node how many commands it has processed.
    const client = new Redis({ host, port: respPort });
    test.after(() => client.disconnect());
    const served = async (): Promise<number> =>
      Number((await client.info('stats')).match(/commands_processed:(\d+)/)![1]);
    const ended = new Promise<number | null>((done) => child.on('exit', done));
    test.after(() => child.kill('SIGKILL'));
    const progress = async (): Promise<void> => {
      let own = await served();
      // Each poll is a command too.
      const hasProgressed = async (): Promise<boolean> => (await served()) - ++own > 200;
      await until(hasProgressed, () => `redis-benchmark sends commands: ${stderr}`, 60_000);
    };
    await progress();
    const node = await cluster.join();
    await untilSteady(test, cluster, 4);
    await decommission(cluster, node, changeMaxMs);
    await untilSteady(test, cluster, 3);
    await progress();
    assert.equal(child.exitCode, null, stderr);
    child.kill('SIGTERM');
    await ended;
    assert.equal(stderr, '');
    assert.deepEqual(cluster.crashes, []);
  });

  it('ioredis Cluster and node-redis cluster recover when the leader of three nodes, their only seed, dies', async (test) => {
    const client = new Redis({ host, port: cluster.nodes[0]!.respPort });
    const [[, , [, port]]] = (await client.cluster('SLOTS')) as unknown as [[0, 0, [string, number]]];
    client.disconnect();
    const leader = cluster.nodes.find(({ respPort }) => respPort === port)!;
    const clients = [ioredisCluster([port]), await nodeRedisCluster([port], 100)];
    test.after(() => Promise.all(clients.map((each) => each.close())));
    for (const each of clients) await each.set(each.name, 'before');
    await cluster.kill(leader);
    for (const each of clients)
      await until(
        async () => (await each.get(each.name).catch(() => null)) === 'before',
        `${each.name} reads`,
      );
  });
});

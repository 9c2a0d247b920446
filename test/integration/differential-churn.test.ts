/**
 * Collections of all kinds against the real thing, while nodes stop, die, join and leave: random commands get the replies that
 * `redis-server` gives, and after each event every node tells the same content as it. No command is under way during an event.
 */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { byteString } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { PART_LIMITS } from '../../src/rows/parts.ts';
import { seedsUpTo } from '../differential/seeds.ts';
import { TestCluster } from '../support/cluster.ts';
import { CollectionCommands } from '../support/collection-commands.ts';
import { comparable, itemsOf } from '../support/comparable.ts';
import { ListCommands } from '../support/list-commands.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, TestProcess } from '../support/process.ts';
import { untilConnected } from '../support/reachability.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { isOfSlot } from '../support/slot-commands.ts';
import { comparableOfStream, streamCommand } from '../support/stream-commands.ts';
import { skipWithout } from '../support/tools.ts';
import { steadyTopology } from '../support/topology-polling.ts';
import { until } from '../support/wait.ts';

const skip = skipWithout('redis-server');

type Command = readonly string[];

const groups = 8;
/** Per group, between two events. */
const commandsEach = 120;
/** A node that is late on a busy machine is waited for. */
const patient = [
  ...['--limits-request-timeout-ms', '50s', '--limits-silence-max-ms', '50s'],
  ...['--limits-clock-offset-max-ms', '30s'],
];

function comparableOfAny(args: Command, reply: RespValue): string {
  return args[0]!.startsWith('X') ? comparableOfStream(args, reply) : comparable(args, reply);
}

/** Connections to some ports, for as long as they are used. */
async function withClients<T>(
  ports: readonly number[],
  use: (clients: RedisClient[]) => Promise<T>,
): Promise<T> {
  const clients = ports.map((port) => new RedisClient(port));
  try {
    return await use(clients);
  } finally {
    for (const client of clients) client.end();
  }
}

/** Sequential commands on the keys of one prefix, which is a hash tag or scatters them over many slots. */
class KeyGroup {
  readonly #tag: string;
  readonly #prng: Prng;
  readonly #collections: CollectionCommands;
  readonly #lists: ListCommands;
  readonly #story: string[] = [];
  #streamTurn = 100;

  constructor(tag: string, prng: Prng) {
    this.#tag = tag;
    this.#prng = prng;
    this.#collections = new CollectionCommands(prng);
    this.#lists = new ListCommands(prng);
  }

  /** Gives each command to Redis and to any of the nodes. */
  async compare(redis: RedisClient, nodes: readonly RedisClient[], when: string): Promise<void> {
    for (const plain of Array.from({ length: commandsEach }, () => this.#next()).flat()) {
      const args = plain.map((word) => word.replace('{t}', this.#tag));
      const replies = await Promise.all([redis.ask(args), this.#prng.pick(nodes).ask(args)]);
      const [theirs, ours] = replies.map((reply) => comparableOfAny(plain, reply));
      this.#story.push(`${JSON.stringify(args).slice(0, 160)} → ${theirs!.slice(0, 160)}`);
      assert.equal(ours, theirs, `${when}:\n${this.#story.slice(-30).join('\n')}`);
    }
  }

  #next(): readonly Command[] {
    const prng = this.#prng;
    if (prng.chance(0.03)) return this.#growth();
    if (prng.chance(0.25)) return [streamCommand(prng, this.#streamTurn++)];
    const args = prng.chance(0.25) ? this.#lists.next() : this.#collections.next();
    const name = args[0]!.toLowerCase();
    // Redis takes a negative cursor for a large one.
    if (!isOfSlot(args) || (name.endsWith('scan') && args[2] === '-1')) return [];
    // Both draw others: they go on without the key.
    return name === 'spop' && args.length > 1 ? [args, ['DEL', args[1]!]] : [args];
  }

  /** Makes a collection that the other commands meet too large for one row. Names are few: a scan stays one page. */
  #growth(): readonly Command[] {
    const prng = this.#prng;
    const long = Array.from({ length: 30 }, () => `${prng.below(60)}`.padEnd(300, '.'));
    const id = `${Math.floor(this.#streamTurn / 20)}-*`;
    return prng.pick([
      [['HSET', '{t}h1', ...long.flatMap((name) => [name.padEnd(1200, '.'), `${prng.below(100)}`])]],
      [['SADD', '{t}s1', ...long]],
      [['ZADD', '{t}z1', ...long.flatMap((name) => [`${prng.below(5)}`, name])]],
      [[prng.pick(['LPUSH', 'RPUSH']), '{t}b', ...long]],
      long.slice(0, 8).map((value) => ['XADD', '{t}s', id, 'f', value.repeat(4)]),
    ]);
  }
}

const readsOf: Readonly<Record<string, (key: string) => readonly Command[]>> = {
  '+string': (key) => [['GET', key]],
  '+hash': (key) => [['HGETALL', key]],
  '+set': (key) => [['SMEMBERS', key]],
  '+zset': (key) => [['ZRANGE', key, '0', '-1', 'WITHSCORES']],
  '+list': (key) => [['LRANGE', key, '0', '-1']],
  '+stream': (key) => [
    ['XRANGE', key, '-', '+'],
    ['XINFO', 'STREAM', key],
    ['XINFO', 'GROUPS', key],
    ...['g', 'h', 'nobody'].map((group) => ['XPENDING', key, group, '-', '+', '1000']),
  ],
};

/** Of each key its type, what it holds, and whether it expires. */
async function contentOf(client: RedisClient): Promise<Map<string, string[]>> {
  const keys = await client.ask(['KEYS', '*']);
  const content = new Map<string, string[]>();
  for (const name of itemsOf(keys) ?? assert.fail(show(keys))) {
    const key = byteString(name as Uint8Array);
    const told = [show(await client.ask(['TYPE', key]))];
    for (const args of [...(readsOf[told[0]!]?.(key) ?? []), ['TTL', key]])
      told.push(comparableOfAny(args, await client.ask(args)));
    content.set(key, told);
  }
  return content;
}

/** Waits until a node tells what Redis holds when it asks no other: a quorum would hide what did not move to it. */
async function untilHeld(redisPort: number, port: number): Promise<void> {
  await withClients([redisPort, port], async ([redis, node]) => {
    assert.equal(show(await node!.ask(['DURE.CONSISTENCY', 'R=1', 'W=1'])), '+OK');
    const theirs = await contentOf(redis!);
    let other: string[] = [];
    await until(
      async () => {
        const ours = await contentOf(node!);
        other = [...theirs.keys()].filter((key) => !isDeepStrictEqual(ours.get(key), theirs.get(key)));
        return other.length === 0;
      },
      () => `the node at port ${port} holds ${other.join(', ')}`,
      60_000,
    );
  });
}

async function play(seed: number, test: TestContext): Promise<void> {
  const server = await RedisServer.start();
  test.after(() => server.end());
  const cluster = await TestCluster.start({ flags: ['--partitions', '32', ...patient] });
  let fourth: TestProcess | undefined;
  test.after(async () => {
    await fourth?.end('SIGKILL');
    await cluster.close();
  });
  const ports = new Map([0, 1, 2].map((index) => [`n${index + 1}`, cluster.respPort(index)]));
  const httpPorts = (): number[] => [...ports.values()].map((port) => port + 2000);
  const all = Array.from(
    { length: groups },
    (_, at) => new KeyGroup(at % 2 === 0 ? `{${at}}` : `${at}:`, new Prng(seed * groups + at)),
  );

  const commands = async (when: string): Promise<void> => {
    await Promise.all(
      all.map((slot) =>
        withClients([server.port, ...ports.values()], ([redis, ...nodes]) =>
          slot.compare(redis!, nodes, when),
        ),
      ),
    );
  };
  const sameContent = async (when: string): Promise<void> => {
    const [theirs, ...ours] = await withClients([server.port, ...ports.values()], (clients) =>
      Promise.all(clients.map(contentOf)),
    );
    for (const [at, id] of [...ports.keys()].entries()) {
      for (const key of new Set([...theirs!.keys(), ...ours[at]!.keys()]))
        assert.deepEqual(ours[at]!.get(key), theirs!.get(key), `${when}: ${key} at ${id}`);
    }
    const sizes = [...theirs!.values()].map(([type, held]) => {
      const headBytes = type === '+hash' ? PART_LIMITS.objectBytes! : PART_LIMITS.headBytes;
      return `${held!.length > 1.5 * headBytes ? 'large' : 'small'} ${type!.slice(1)}`;
    });
    for (const type of ['hash', 'set', 'zset', 'list', 'stream'])
      for (const size of ['small', 'large'])
        assert.ok(sizes.includes(`${size} ${type}`), `${when}: there is no ${size} ${type}`);
  };
  const goOn = async (when: string): Promise<void> => {
    await untilConnected(httpPorts());
    await sameContent(when);
    await commands(when);
  };

  await untilConnected(httpPorts());
  await commands('at first');
  for (const [index, signal] of ['SIGTERM', 'SIGKILL'].entries()) {
    const id = `n${index + 1}`;
    await cluster.kill(index, signal as NodeJS.Signals);
    ports.delete(id);
    await commands(`while ${id} is away after ${signal}`);
    await cluster.restart(index);
    ports.set(id, cluster.respPort(index));
    await goOn(`when ${id} is back after ${signal}`);
  }

  const port = await freePortBase(1);
  fourth = new TestProcess([
    ...[...DURE, 'start', '--node-id', 'n4', '--data-dir', join(cluster.directory, 'joined'), ...patient],
    ...['--ports-resp', `${port}`, '--ports-peer', `${port + 1000}`, '--ports-http', `${port + 2000}`],
    ...['--join', `http://127.0.0.1:${httpPorts()[0]}`],
  ]);
  await fourth.waitForOutput(/node-ready/);
  ports.set('n4', port);
  await steadyTopology(httpPorts(), ['n1', 'n2', 'n3', 'n4']);
  await untilHeld(server.port, port);
  await goOn('when n4 has joined');

  // Not the one that came: so every partition has moved in the end.
  ports.delete('n1');
  const call = { method: 'POST', timeoutMs: 60_000 } as const;
  const answer = await httpCall(`127.0.0.1:${httpPorts()[0]}`, '/v1/nodes/n1/leave', call);
  assert.equal(answer.status, 200, await readBodyText(answer));
  await steadyTopology(httpPorts(), ['n2', 'n3', 'n4']);
  await untilHeld(server.port, port);
  await goOn('when n1 has left');
  await sameContent('in the end');
}

for (const seed of seedsUpTo(1)) {
  it(`collections stay those of redis-server through restarts and moves, seed ${seed}`, { skip }, (test) =>
    play(seed, test),
  );
}

/**
 * Collections of all types, compared with Redis while nodes stop, die, join and leave. Random commands must get the
 * replies that `redis-server` gives, and after each event every node must return the same contents. No command is in
 * flight during an event.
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
/** The commands of each key group between two events. */
const commandsEach = 120;
/** Long timeouts, so that a node that is slow on a busy machine is not suspected. */
const longTimeouts = [
  ...['--limits-request-timeout-ms', '50s', '--limits-silence-max-ms', '50s'],
  ...['--limits-clock-offset-max-ms', '30s'],
];

function comparableOfAny(args: Command, reply: RespValue): string {
  return args[0]!.startsWith('X') ? comparableOfStream(args, reply) : comparable(args, reply);
}

/** Runs `use` with a connection to each port, and closes them afterwards. */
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
  readonly #transcript: string[] = [];
  #streamStep = 100;

  constructor(tag: string, prng: Prng) {
    this.#tag = tag;
    this.#prng = prng;
    this.#collections = new CollectionCommands(prng);
    this.#lists = new ListCommands(prng);
  }

  /** Sends each command to Redis and to a random node, and compares the replies. */
  async compare(redis: RedisClient, nodes: readonly RedisClient[], when: string): Promise<void> {
    for (const plain of Array.from({ length: commandsEach }, () => this.#next()).flat()) {
      const args = plain.map((word) => word.replace('{t}', this.#tag));
      const replies = await Promise.all([redis.ask(args), this.#prng.pick(nodes).ask(args)]);
      const [theirs, ours] = replies.map((reply) => comparableOfAny(plain, reply));
      this.#transcript.push(`${JSON.stringify(args).slice(0, 160)} → ${theirs!.slice(0, 160)}`);
      assert.equal(ours, theirs, `${when}:\n${this.#transcript.slice(-30).join('\n')}`);
    }
  }

  #next(): readonly Command[] {
    const prng = this.#prng;
    if (prng.chance(0.03)) return this.#growth();
    if (prng.chance(0.25)) return [streamCommand(prng, this.#streamStep++)];
    const args = prng.chance(0.25) ? this.#lists.next() : this.#collections.next();
    const name = args[0]!.toLowerCase();
    // Redis reads a negative cursor as a large one.
    if (!isOfSlot(args) || (name.endsWith('scan') && args[2] === '-1')) return [];
    // The two servers pop different members, so delete the key afterwards.
    return name === 'spop' && args.length > 1 ? [args, ['DEL', args[1]!]] : [args];
  }

  /** Grows one of the collections in use beyond a single row. There are few names, so a scan still takes one page. */
  #growth(): readonly Command[] {
    const prng = this.#prng;
    const long = Array.from({ length: 30 }, () => `${prng.below(60)}`.padEnd(300, '.'));
    const id = `${Math.floor(this.#streamStep / 20)}-*`;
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

/** Returns the type and contents of each key, and whether it expires. */
async function contentOf(client: RedisClient): Promise<Map<string, string[]>> {
  const keys = await client.ask(['KEYS', '*']);
  const content = new Map<string, string[]>();
  for (const name of itemsOf(keys) ?? assert.fail(show(keys))) {
    const key = byteString(name as Uint8Array);
    const replies = [show(await client.ask(['TYPE', key]))];
    for (const args of [...(readsOf[replies[0]!]?.(key) ?? []), ['TTL', key]])
      replies.push(comparableOfAny(args, await client.ask(args)));
    content.set(key, replies);
  }
  return content;
}

/** Waits until a node has Redis's contents under R=1. A quorum read would hide rows that did not move to the node. */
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
      () => `the node at port ${port} has the same ${other.join(', ')} as Redis`,
      60_000,
    );
  });
}

async function compareThroughChanges(seed: number, test: TestContext): Promise<void> {
  const server = await RedisServer.start();
  test.after(() => server.end());
  const cluster = await TestCluster.start({ flags: ['--partitions', '32', ...longTimeouts] });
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
  const assertSameContent = async (when: string): Promise<void> => {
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
  const checkAndContinue = async (when: string): Promise<void> => {
    await untilConnected(httpPorts());
    await assertSameContent(when);
    await commands(when);
  };

  await untilConnected(httpPorts());
  await commands('at first');
  for (const [index, signal] of ['SIGTERM', 'SIGKILL'].entries()) {
    const id = `n${index + 1}`;
    await cluster.kill(index, signal as NodeJS.Signals);
    ports.delete(id);
    await commands(`while ${id} is down after ${signal}`);
    await cluster.restart(index);
    ports.set(id, cluster.respPort(index));
    await checkAndContinue(`when ${id} is back after ${signal}`);
  }

  const port = await freePortBase(1);
  fourth = new TestProcess([
    ...[
      ...DURE,
      'start',
      '--node-id',
      'n4',
      '--data-dir',
      join(cluster.directory, 'joined'),
      ...longTimeouts,
    ],
    ...['--ports-resp', `${port}`, '--ports-peer', `${port + 1000}`, '--ports-http', `${port + 2000}`],
    ...['--join', `http://127.0.0.1:${httpPorts()[0]}`],
  ]);
  await fourth.waitForOutput(/node-ready/);
  ports.set('n4', port);
  await steadyTopology(httpPorts(), ['n1', 'n2', 'n3', 'n4']);
  await untilHeld(server.port, port);
  await checkAndContinue('when n4 has joined');

  // Remove an original node rather than the new one, so that every partition has moved in the end.
  ports.delete('n1');
  const call = { method: 'POST', timeoutMs: 60_000 } as const;
  const answer = await httpCall(`127.0.0.1:${httpPorts()[0]}`, '/v1/nodes/n1/leave', call);
  assert.equal(answer.status, 200, await readBodyText(answer));
  await steadyTopology(httpPorts(), ['n2', 'n3', 'n4']);
  await untilHeld(server.port, port);
  await checkAndContinue('when n1 has left');
  await assertSameContent('in the end');
}

for (const seed of seedsUpTo(1)) {
  it(
    `collections match redis-server through restarts and membership changes, with seed ${seed}`,
    { skip },
    (test) => compareThroughChanges(seed, test),
  );
}

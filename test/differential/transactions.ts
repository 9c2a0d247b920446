/**
 * Compares transactions with `redis-server`, on a fake node and on real processes. Two connections watch, queue and write
 * the same few keys. Pipelines with transactions that select, flush and count databases are compared too.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import type { RespValue } from '../../src/resp/value.ts';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { FakeNode } from '../support/fake-node.ts';
import { FakeClient, fakeServer, parsedReply } from '../support/fake-server.ts';
import { IS_LEVEL_ALL } from '../support/level.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { SlotCommands, scattered } from '../support/slot-commands.ts';
import { skipWithout } from '../support/tools.ts';
import { connectTo } from '../support/transfer.ts';
import { seedsUpTo } from './seeds.ts';
import { sharedCluster, withNodes } from './shared-cluster.ts';

const skip = skipWithout('redis-server');
const stepsOnCluster = IS_LEVEL_ALL ? 3000 : 1000;
const pipelineCount = IS_LEVEL_ALL ? 300 : 60;

class Transactions extends SlotCommands {
  /** Most transactions are complete, and the other connection often writes between WATCH and EXEC. */
  step(): string[] {
    const { prng } = this;
    if (prng.chance(0.62)) return this.next();
    const control = ['MULTI', 'MULTI', 'EXEC', 'EXEC', 'EXEC', 'WATCH', 'WATCH', 'UNWATCH', 'DISCARD'];
    const name = prng.pick(control);
    const keys = name === 'WATCH' ? this.some(() => [this.key()], 2) : [];
    return [this.cased(name), ...keys, ...(name === 'WATCH' ? [] : this.maybe(0.02, 'x'))];
  }
}

/** Returns a pipeline of single commands and complete transactions, on the databases 0 and 1. */
function pipelineOf(prng: Prng): string[][] {
  const key = (): string => `key${prng.below(8)}`;
  const onKeys = (): string[] =>
    prng.pick([
      ['SET', key(), String(prng.below(100))],
      ['MSET', key(), '1', key(), '2', key(), '3'],
      ['INCR', key()],
      ['RPUSH', key(), 'element'],
      ['GET', key()],
      ['MGET', key(), key(), key()],
      ['DEL', key(), key()],
    ]);
  // The pattern of KEYS matches one key at most, because the order of several is undefined.
  const onDatabases = (): string[] =>
    prng.pick([
      ['FLUSHDB'],
      ['FLUSHALL'],
      ['DBSIZE'],
      ['DBSIZE'],
      ['KEYS', `*${key()}`],
      ['SELECT', '0'],
      ['SELECT', '1'],
    ]);
  const some = (countMax: number, databaseShare: number): string[][] =>
    Array.from({ length: prng.between(1, countMax) }, () =>
      prng.chance(databaseShare) ? onDatabases() : onKeys(),
    );
  return [...some(12, 0.1), ['MULTI'], ...some(8, 0.4), ['EXEC'], ...some(12, 0.1)];
}

async function comparePipelines(theirPort: number, ourPort: number): Promise<void> {
  const prng = new Prng(1);
  const connections = await Promise.all([connectTo(theirPort), connectTo(ourPort)]);
  try {
    for (let round = 0; round < pipelineCount; round++) {
      const pipeline = round === 0 ? [['FLUSHALL']] : pipelineOf(prng);
      const transcriptOf = async (connection: RespConnection): Promise<string[]> =>
        (await connection.pipeline(pipeline)).map(
          (reply, at) => `${pipeline[at]!.join(' ')} → ${show(reply)}`,
        );
      const [expected, actual] = await Promise.all(connections.map(transcriptOf));
      assert.deepEqual(actual, expected);
    }
  } finally {
    for (const connection of connections) connection.close();
  }
}

type Ask = (args: readonly string[]) => RespValue | Promise<RespValue>;

async function compare(
  theirs: readonly Ask[],
  ours: readonly Ask[],
  seed: number,
  count: number,
): Promise<void> {
  const prng = new Prng(seed);
  const commands = new Transactions(prng);
  const done = { exec: 0, aborted: 0 };
  const transcript: string[] = [];
  for (const [at, ask] of theirs.entries()) {
    for (const clear of ['RESET', 'FLUSHALL']) {
      await ask([clear]);
      await ours[at]!([clear]);
    }
  }
  for (let i = 0; i < count; i++) {
    const at = prng.between(0, 1);
    const args = commands.step();
    const expected = show(await theirs[at]!(args));
    const actual = show(await ours[at]!(args));
    transcript.push(`${'ab'[at]} ${args.join(' ')} → ${expected}`);
    assert.equal(actual, expected, `seed ${seed}, #${i}:\n${transcript.slice(-40).join('\n')}`);
    if (args[0]!.toUpperCase() !== 'EXEC') continue;
    if (expected.startsWith('[')) done.exec++;
    if (expected === 'null' || expected === '[object Object]') done.aborted++;
  }
  assert.ok(done.exec > count / 40 && done.aborted > count / 200, JSON.stringify(done));
}

/** Returns a client of a fake node that has this machine's clock. */
function onDispatcher(client: FakeClient, node: FakeNode): Ask {
  return (args) => {
    node.now = Date.now();
    return parsedReply(client, args);
  };
}

describe('transactions get the replies of redis-server', { skip }, () => {
  let server: RedisServer;
  let redis: RedisClient[] = [];
  const ask =
    (client: RedisClient): Ask =>
    (args) =>
      client.ask(args);

  before(async () => {
    server = await RedisServer.start();
    redis = [new RedisClient(server.port), new RedisClient(server.port)];
  });

  after(async () => {
    for (const client of redis) client.end();
    await server?.end();
  });

  for (const seed of seedsUpTo(5)) {
    it(`on a fake node, seed ${seed}`, async () => {
      const node = new FakeNode(3, 1024 ** 3);
      const { client, serverContext, dispatcher } = fakeServer(node);
      const ours = [client, new FakeClient(dispatcher, serverContext)].map((one) => onDispatcher(one, node));
      await compare(redis.map(ask), ours, seed, 4000);
    });
  }

  const askScattered =
    (client: RedisClient): Ask =>
    (args) =>
      client.ask(scattered(args));

  it('on 3 processes, each connection to its own node, with keys of one slot', () =>
    withNodes((clients) => compare(redis.map(ask), clients.map(ask), 1, stepsOnCluster)));

  it('on 3 processes, in pipelines that flush and count databases', async () =>
    comparePipelines(server.port, (await sharedCluster()).port));

  // With five nodes the slots have different replicas.
  it('on 5 processes, with keys of many slots, and in pipelines that flush and count databases', async () => {
    const cluster = await TestCluster.start({ nodes: 5, hasLongTimeouts: true });
    const clients = [0, 1].map((index) => new RedisClient(cluster.port + index));
    try {
      await compare(redis.map(askScattered), clients.map(askScattered), 1, stepsOnCluster);
      await comparePipelines(server.port, cluster.port);
    } finally {
      for (const client of clients) client.end();
      await cluster.close();
    }
  });
});

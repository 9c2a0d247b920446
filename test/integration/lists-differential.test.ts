/**
 * Lists against the real thing: random commands get the replies that `redis-server` gives, over one map and over a cluster of three
 * processes.
 *
 * DURE_DIFFERENTIAL_SEEDS="1 2 3" chooses the seeds.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { TestCluster } from '../support/cluster.ts';
import { comparable } from '../support/comparable.ts';
import { encoded, type FakeClient, fakeServer } from '../support/fake-facts.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ListCommands } from '../support/list-commands.ts';
import { RedisClient } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';

const skip = skipWithout('redis-server');
type Ask = (args: readonly string[]) => RespValue | Promise<RespValue>;

async function compare(theirs: Ask, ours: Ask, seed: number, count: number): Promise<void> {
  const commands = new ListCommands(new Prng(seed));
  const story: string[] = [];
  let longest = 0;
  for (const ask of [theirs, ours]) await ask(['FLUSHALL']);
  for (let at = 0; at < count; at++) {
    const args = commands.next();
    const reply = await theirs(args);
    const expected = comparable(args, reply);
    if (Array.isArray(reply)) longest = Math.max(longest, reply.length);
    story.push(`${JSON.stringify(args)} → ${expected}`);
    assert.equal(
      comparable(args, await ours(args)),
      expected,
      `seed ${seed}, #${at}:\n${story.slice(-25).join('\n')}`,
    );
  }
  assert.ok(longest > 5, `the longest list that was read had ${longest} elements`);
}

/** Encoded and read back, so that both come through the same parser. */
function onDispatcher(client: FakeClient, node: FakeNode): Ask {
  return (args) => {
    node.now = Date.now();
    const parser = new ReplyParser();
    parser.push(encoded(client.send(args).reply!, client.session.protocol));
    return parser.next()!;
  };
}

describe('lists get the replies of redis-server', { skip }, () => {
  let server: RedisServer;
  let redis: RedisClient;

  before(async () => {
    server = await RedisServer.start();
    redis = new RedisClient(server.port);
  });

  after(async () => {
    redis?.end();
    await server?.end();
  });

  const seeds = (process.env.DURE_DIFFERENTIAL_SEEDS ?? '1 2 3 4 5').split(' ').map(Number);
  for (const seed of seeds) {
    it(`over one map, seed ${seed}`, async () => {
      const node = new FakeNode(3, 1024 ** 3);
      await compare((args) => redis.ask(args), onDispatcher(fakeServer(node).client, node), seed, 2000);
    });
  }

  it('over three processes, each command at any of them', async () => {
    const cluster = await TestCluster.start({ isPatient: true });
    const clients = [0, 1, 2].map((index) => new RedisClient(cluster.port + index));
    const prng = new Prng(1);
    try {
      await compare(
        (args) => redis.ask(args),
        (args) => prng.pick(clients).ask(args),
        1,
        400,
      );
    } finally {
      for (const client of clients) client.end();
      await cluster.close();
    }
  });
});

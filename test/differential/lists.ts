/** Compares random commands on lists with `redis-server`, on a fake node and on three processes. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { comparable } from '../support/comparable.ts';
import { askFakeNode } from '../support/fake-server.ts';
import { ListCommands } from '../support/list-commands.ts';
import { RedisClient } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';
import { withNodes } from './shared-cluster.ts';

const skip = skipWithout('redis-server');
type Ask = (args: readonly string[]) => RespValue | Promise<RespValue>;

async function compare(theirs: Ask, ours: Ask, seed: number, count: number): Promise<void> {
  const commands = new ListCommands(new Prng(seed));
  const transcript: string[] = [];
  let longest = 0;
  for (const ask of [theirs, ours]) await ask(['FLUSHALL']);
  for (let at = 0; at < count; at++) {
    const args = commands.next();
    const reply = await theirs(args);
    const expected = comparable(args, reply);
    if (Array.isArray(reply)) longest = Math.max(longest, reply.length);
    transcript.push(`${JSON.stringify(args)} → ${expected}`);
    assert.equal(
      comparable(args, await ours(args)),
      expected,
      `seed ${seed}, #${at}:\n${transcript.slice(-25).join('\n')}`,
    );
  }
  assert.ok(longest > 5, `the longest list that was read had ${longest} elements`);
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

  for (const seed of seedsUpTo(5)) {
    it(`on a fake node, seed ${seed}`, async () => {
      await compare((args) => redis.ask(args), askFakeNode(), seed, 2000);
    });
  }

  it('on three processes, each command at a random node', () =>
    withNodes(async (clients) => {
      const prng = new Prng(1);
      await compare(
        (args) => redis.ask(args),
        (args) => prng.pick(clients).ask(args),
        1,
        400,
      );
    }));
});

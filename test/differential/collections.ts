/**
 * Compares random commands on hashes, sets and sorted sets with `redis-server`: on a fake node and on three processes, in
 * both protocols, alone and in transactions.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { CollectionCommands } from '../support/collection-commands.ts';
import { comparable, itemsOf } from '../support/comparable.ts';
import { askFakeNode } from '../support/fake-server.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { scattered } from '../support/slot-commands.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';
import { withNodes } from './shared-cluster.ts';

const skip = skipWithout('redis-server');

type Ask = (args: readonly string[]) => RespValue | Promise<RespValue>;

/** Sends `count` commands to both, and fails at the first difference. */
async function compare(redis: Ask, dure: Ask, seed: number, count: number): Promise<void> {
  const prng = new Prng(seed);
  const commands = new CollectionCommands(prng);
  const transcript: string[] = [];
  const answered = new Set<string>();
  const queued: (readonly string[])[] = [];
  const assertSame = (args: readonly string[], theirReply: RespValue, ourReply: RespValue): void => {
    const theirs = comparable(args, theirReply);
    const ours = comparable(args, ourReply);
    transcript.push(`${JSON.stringify(args)} → ${theirs}`);
    // Redis treats a negative cursor as a large one.
    if (args[2] === '-1' && ours === '-ERR invalid cursor') return;
    assert.equal(ours, theirs, `seed ${seed}:\n${transcript.slice(-25).join('\n')}`);
    if (!theirs.startsWith('-')) answered.add(args[0]!.toLowerCase());
  };
  const both = async (args: readonly string[]): Promise<void> =>
    assertSame(args, await redis(args), await dure(args));
  await both(['FLUSHALL']);
  for (let i = 0; i < count; i++) {
    const args = commands.next();
    // The servers pop different random members, so the key is then deleted.
    const isRandom = args[0]!.toLowerCase() === 'spop' && args.length > 1;
    const next = isRandom ? [args, ['DEL', args[1]!]] : [args];
    if (prng.chance(0.3)) await both(['MULTI']);
    for (const each of next) {
      const replies = [await redis(each), await dure(each)] as const;
      assertSame(each, ...replies);
      if (show(replies[0]) === '+QUEUED') queued.push(each);
    }
    if (queued.length === 0 || prng.chance(0.8)) continue;
    const [theirs, ours] = [itemsOf(await redis(['EXEC'])), itemsOf(await dure(['EXEC']))];
    assert.equal(ours?.length, theirs?.length);
    for (const [at, each] of queued.entries())
      if (theirs !== undefined) assertSame(each, theirs[at]!, ours![at]!);
    queued.length = 0;
  }
  assert.ok(answered.size > 15, `${answered.size} different commands were answered`);
}

describe('collection commands get the replies of redis-server', { skip }, () => {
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

  for (const seed of seedsUpTo(4)) {
    for (const protocol of ['2', '3']) {
      it(`on a fake node, RESP${protocol}, seed ${seed}`, async () => {
        const dure = askFakeNode();
        // A run may leave a transaction open.
        await redis.ask(['RESET']);
        await redis.ask(['HELLO', protocol]);
        await dure(['HELLO', protocol]);
        await compare((args) => redis.ask(args), dure, seed, 2500);
      });
    }
  }

  it('on three processes, each command at a random node, with keys of many slots', () =>
    withNodes(async (clients) => {
      const prng = new Prng(1);
      await redis.ask(['RESET']);
      for (const client of [redis, ...clients]) await client.ask(['HELLO', '3']);
      let client = clients[0]!;
      let isOpen = false;
      const dure: Ask = async (args) => {
        // A transaction must stay on one connection.
        if (!isOpen) client = prng.pick(clients);
        if (args[0] === 'MULTI' || args[0] === 'EXEC') isOpen = args[0] === 'MULTI';
        return client.ask(scattered(args));
      };
      await compare((args) => redis.ask(scattered(args)), dure, 1, 500);
    }));
});

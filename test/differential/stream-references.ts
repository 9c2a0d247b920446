/**
 * Compares deletions with regard to consumer groups, XREAD with `+` and XREADGROUP with CLAIM with `redis-server`:
 * their replies, their keyspace events, and the state that they leave.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Prng } from '../../src/base/prng.ts';
import { EventSubscriber } from '../support/event-subscriber.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { comparableOfStream } from '../support/stream-commands.ts';
import { referenceCommand } from '../support/stream-reference-commands.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';
import { sharedCluster } from './shared-cluster.ts';

/** Removes the idle time from the entries that CLAIM returns. */
function withoutIdleTime(reply: string): string {
  return reply.replaceAll(/"\], \d+, (\d+)\]/g, '"], $1]');
}

describe('stream references and claims behave as in redis-server', {
  skip: skipWithout('redis-8'),
}, () => {
  let server: RedisServer;
  let redis: RedisClient;
  let dure: RedisClient;
  let theirs: EventSubscriber;
  let ours: EventSubscriber;

  before(async () => {
    server = await RedisServer.start([], 'redis-8');
    redis = new RedisClient(server.port);
    theirs = await EventSubscriber.open(server.port, '__key*__:*');
    const cluster = await sharedCluster();
    dure = new RedisClient(cluster.respPort(0));
    ours = await EventSubscriber.open(cluster.respPort(0), '__key*__:*');
    for (const client of [redis, dure]) await client.ask(['CONFIG', 'SET', 'notify-keyspace-events', 'KAn']);
  });

  after(async () => {
    await dure?.ask(['CONFIG', 'SET', 'notify-keyspace-events', '']);
    for (const client of [redis, dure, theirs, ours]) client?.end();
    await server?.end();
  });

  for (const seed of seedsUpTo(2)) {
    it(`seed ${seed}`, async () => {
      for (const client of [redis, dure]) {
        await client.ask(['HELLO', seed % 2 === 0 ? '2' : '3']);
        await client.ask(['FLUSHALL']);
      }
      const prng = new Prng(seed);
      const transcript: string[] = [];
      for (let step = 1; step <= 600; step++) {
        const args = referenceCommand(prng, step);
        const outcome = async (client: RedisClient, events: EventSubscriber): Promise<string> => {
          const reply = withoutIdleTime(comparableOfStream(args, await client.ask(args)));
          return `${reply} ${await events.takeUntilMarker(client, `${seed}.${step}`)}`;
        };
        const expected = await outcome(redis, theirs);
        transcript.push(`${args.join(' ')} → ${expected}`);
        assert.equal(await outcome(dure, ours), expected, transcript.slice(-30).join('\n'));
        // CLAIM orders by delivery time, so two commands must not deliver in the same millisecond.
        if (args[0] === 'XREADGROUP') await sleep(2);
      }
    });
  }

  it('serves a blocked client the last entry, and an entry that has become idle', async () => {
    for (const client of [redis, dure]) {
      const ask = async (line: string): Promise<string> => show(await client.ask(line.split(' ')));
      await ask('XGROUP CREATE idle g 0 MKSTREAM');
      await ask('XADD idle 1 f old');
      await ask('XADD idle 2 f new');
      assert.doesNotMatch(await ask('XREAD BLOCK 0 STREAMS idle +'), /old/);
      await ask('XREADGROUP GROUP g first STREAMS idle >');
      assert.match(await ask('XREADGROUP GROUP g second BLOCK 20000 CLAIM 300 STREAMS idle >'), /old.*new/);
    }
  });
});

/**
 * Compares random commands on streams with Redis 8, in both protocols. Each server has its own clock, so ids are
 * explicit and times are ignored.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { askFakeNode } from '../support/fake-server.ts';
import { RedisClient } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { comparableOfStream, streamCommand } from '../support/stream-commands.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';

const skip = skipWithout('redis-8');

describe('stream commands get the replies of redis-server', { skip }, () => {
  let server: RedisServer;
  let redis: RedisClient;

  before(async () => {
    server = await RedisServer.start([], 'redis-8');
    redis = new RedisClient(server.port);
  });

  after(async () => {
    redis?.end();
    await server?.end();
  });

  for (const seed of seedsUpTo(4)) {
    for (const protocol of ['2', '3']) {
      it(`RESP${protocol}, seed ${seed}`, async () => {
        const ours = askFakeNode();
        await ours(['HELLO', protocol]);
        await redis.ask(['HELLO', protocol]);
        await redis.ask(['FLUSHALL']);
        const prng = new Prng(seed);
        const transcript: string[] = [];
        const answered = new Set<string>();
        for (let step = 1; step <= 2000; step++) {
          const args = streamCommand(prng, step);
          const reply = await redis.ask(args);
          const theirs = comparableOfStream(args, reply);
          transcript.push(`${args.join(' ')} → ${theirs}`);
          assert.equal(
            comparableOfStream(args, await ours(args)),
            theirs,
            `seed ${seed}:\n${transcript.slice(-30).join('\n')}`,
          );
          if (!(reply instanceof ErrorReply))
            answered.add(args.slice(0, args[0] === 'XINFO' ? 2 : 1).join(' '));
        }
        assert.ok(answered.size > 18, `${answered.size} different commands were answered`);
      });
    }
  }
});

/**
 * Streams against the real thing: random commands, some of them wrong, get the replies that `redis-server` gives, in both protocols. Ids are
 * given, since each side has its own clock, and times are left out.
 *
 * DURE_DIFFERENTIAL_SEEDS="1 2 3" chooses the seeds.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import { encoded, fakeServer } from '../support/fake-facts.ts';
import { FakeNode } from '../support/fake-node.ts';
import { RedisClient } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { comparableOfStream, streamCommand } from '../support/stream-commands.ts';
import { skipWithout } from '../support/tools.ts';

const skip = skipWithout('redis-server');

function onOneMap(protocol: string): (args: readonly string[]) => RespValue {
  const node = new FakeNode(3, 1024 ** 3);
  const { client } = fakeServer(node);
  client.ask(`HELLO ${protocol}`);
  return (args) => {
    node.now = Date.now();
    const parser = new ReplyParser();
    parser.push(encoded(client.send(args).reply!, client.session.protocol));
    return parser.next()!;
  };
}

describe('streams answer as those of redis-server', { skip }, () => {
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

  const seeds = (process.env.DURE_DIFFERENTIAL_SEEDS ?? '1 2 3 4').split(' ').map(Number);
  for (const seed of seeds) {
    it(`seed ${seed}`, async () => {
      const protocol = seed % 2 === 0 ? '3' : '2';
      const ours = onOneMap(protocol);
      await redis.ask(['HELLO', protocol]);
      await redis.ask(['FLUSHALL']);
      const prng = new Prng(seed);
      const story: string[] = [];
      const answered = new Set<string>();
      for (let turn = 1; turn <= 2000; turn++) {
        const args = streamCommand(prng, turn);
        const reply = await redis.ask(args);
        const theirs = comparableOfStream(args, reply);
        story.push(`${args.join(' ')} → ${theirs}`);
        assert.equal(
          comparableOfStream(args, ours(args)),
          theirs,
          `seed ${seed}:\n${story.slice(-30).join('\n')}`,
        );
        if (!(reply instanceof ErrorReply))
          answered.add(args.slice(0, args[0] === 'XINFO' ? 2 : 1).join(' '));
      }
      assert.ok(answered.size > 18, `${answered.size} different commands were answered`);
    });
  }
});

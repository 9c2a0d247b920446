/**
 * An element that is added to a collection just before it expires, expires with it, even if timestamps follow a clock
 * that is ahead.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { fakeServer, showReply } from '../../../support/fake-server.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

/** The command that creates the key, the last write, and the command that counts its elements. */
const kinds = [
  ['HSET k a a b b c c', 'HSET k d d', 'HLEN k'],
  ['HSET k a a b b hits 7', 'HINCRBY k hits 1', 'HLEN k'],
  ['SADD k a b c', 'SADD k a', 'SCARD k'],
  ['ZADD k 1 a 2 b 3 c', 'ZADD k 4 d', 'ZCARD k'],
  ['RPUSH k a b c', 'RPUSH k d', 'LLEN k'],
] as const;

for (const policy of ['PA/EC', 'PC/EC'] as const) {
  for (const [size, bytes] of Object.entries({ small: 1, 'in parts': 1500 })) {
    describe(`a collection that is about to expire, ${size}, under ${policy},`, () => {
      const begin = (given: string, last: string) => {
        const cluster = new CommandCluster({ policy });
        const key = cluster.keyOf('n1');
        const { client } = fakeServer(cluster.node('n1'));
        const argOf = (arg: string) =>
          arg === 'k' ? key : /^[a-z]$/.test(arg) ? arg.padEnd(bytes, '_') : arg;
        const ask = (command: string): string => {
          const answer = client.send(command.split(' ').map(argOf));
          cluster.advance(10);
          return showReply(answer.reply);
        };
        ask(given);
        assert.equal(ask('PEXPIRE k 1000'), ':1|');
        cluster.advance(800, 50);
        // From now on, all timestamps are later than the expiry time.
        cluster.machine('n2').clock.wallMs += 400;
        cluster.mustWrite('n2', cluster.keyOf('n2'), 'ahead');
        assert.match(ask(last), /^:\d+\|$/);
        return { cluster, ask };
      };
      for (const [given, last, count] of kinds) {
        it(`accepts ${last}, which expires with the rest`, () => {
          const { cluster, ask } = begin(given, last);
          assert.match(ask(count), /^:[34]\|$/);
          cluster.advance(300, 50);
          assert.deepEqual([ask(count), ask('EXISTS k')], [':0|', ':0|']);
          cluster.advance(1000, 50);
          ask(given);
          assert.deepEqual([ask(count), ask('TTL k')], [':3|', ':-1|']);
        });

        it(`keeps ${last} if its TTL is removed`, () => {
          const { cluster, ask } = begin(given, last);
          const before = ask(count);
          assert.equal(ask('PERSIST k'), ':1|');
          cluster.advance(2000, 50);
          assert.equal(ask(count), before);
        });
      }
    });
  }
}

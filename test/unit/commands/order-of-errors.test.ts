/** A command with both an invalid argument and a key of the wrong type reports the same error as Redis 7. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

const wrongType = '-WRONGTYPE Operation against a key holding the wrong kind of value|';
const notInteger = '-ERR value is not an integer or out of range|';
const wrongId = '-ERR Invalid stream ID specified as stream command argument|';

/** A command with an invalid argument, its reply, and the corrected command. */
const cases: readonly (readonly [string, string, string])[] = [
  ['hset s a 1 b', "-ERR wrong number of arguments for 'hset' command|", 'hset s a 1'],
  ['hmset s a 1 b', "-ERR wrong number of arguments for 'hmset' command|", 'hmset s a 1'],
  ['hincrby s a 1.5', notInteger, 'hincrby s a 1'],
  ['hincrbyfloat s a x', '-ERR value is not a valid float|', 'hincrbyfloat s a 1'],
  ['hincrbyfloat s a inf', '-ERR value is NaN or Infinity|', 'hincrbyfloat s a 1'],
  ['hrandfield s x', notInteger, 'hrandfield s'],
  ['hrandfield s 1 x', '-ERR syntax error|', 'hrandfield s 1'],
  ['hscan s x', '-ERR invalid cursor|', 'hscan s 0'],
  ['sscan s x', '-ERR invalid cursor|', 'sscan s 0'],
  ['zscan s x', '-ERR invalid cursor|', 'zscan s 0'],
  ['hscan s 0 count x', wrongType, 'hscan s 0 count 1'],
  ['xadd s 0-0 f v', '-ERR The ID specified in XADD must be greater than 0-0|', 'xadd s 1 f v'],
  ['xrange s x +', wrongId, 'xrange s - +'],
  ['xrevrange s + - count x', notInteger, 'xrevrange s + -'],
  ['xtrim s maxlen -1', '-ERR The MAXLEN argument must be >= 0.|', 'xtrim s maxlen 1'],
  ['xsetid s x', wrongId, 'xsetid s 1'],
  ['xread count x streams s 0', notInteger, 'xread streams s 0'],
  ['xread streams s x', wrongType, 'xread streams s $'],
  ['xreadgroup group g c count x streams s >', notInteger, 'xreadgroup group g c streams s >'],
  ['xgroup create s g 0 entriesread x', notInteger, 'xgroup create s g 0'],
  ['xgroup setid s g 0 entriesread x', notInteger, 'xgroup setid s g 0'],
  ['xpending s g x + 1', wrongId, 'xpending s g'],
  ['xautoclaim s g c x 0', '-ERR Invalid min-idle-time argument for XAUTOCLAIM|', 'xautoclaim s g c 0 0'],
  ['xdel s x', wrongType, 'xdel s 1'],
];

it('an invalid argument and a wrong type are reported in the order of Redis, and nothing changes', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('set s text');
  for (const [wrong, reply, right] of cases) {
    assert.equal(client.ask(wrong), reply, wrong);
    assert.equal(client.ask(right), wrongType, right);
  }
  assert.equal(client.ask('get s'), '$4|text|');
});

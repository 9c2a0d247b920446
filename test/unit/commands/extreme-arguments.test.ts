/** Extreme numeric arguments of collection commands get the replies of Redis 7.2, or of 7.4 for field expiry. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { type FakeClient, fakeServer } from '../../support/fake-server.ts';

const outOfRange = '-ERR value is out of range|';

/** Returns a client whose node has a list `l`, a hash `h`, a set `s`, a sorted set `z` and a string `text`. */
function filled(): FakeClient {
  const { client } = fakeServer(new FakeNode());
  for (const line of ['rpush l a', 'hset h a 1', 'sadd s a', 'zadd z 1 a', 'set text a']) client.ask(line);
  return client;
}

it('a count or rank whose negation overflows 64 bits is refused, whatever the key holds', () => {
  const client = filled();
  for (const start of ['lpos text a rank', 'hrandfield h', 'srandmember none', 'zrandmember text']) {
    assert.equal(
      client.ask(`${start} ${-(2n ** 63n)}`),
      '-ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807|',
    );
  }
  assert.equal(client.ask(`lpos l a rank ${1n - 2n ** 63n}`), '$-1|');
  assert.equal(client.ask(`srandmember none ${1n - 2n ** 63n}`), '*0|');
});

it('a count of pairs is refused if twice the count overflows', () => {
  const client = filled();
  assert.equal(client.ask(`hrandfield h ${2n ** 62n - 1n} withvalues`), '*2|$1|a|$1|1|');
  assert.equal(client.ask(`hrandfield h ${2n ** 62n} withvalues`), outOfRange);
  assert.equal(client.ask(`zrandmember none ${-(2n ** 62n)} withscores`), outOfRange);
  assert.equal(client.ask(`zrandmember z ${2n ** 62n}`), '*1|$1|a|');
});

it('a reply that repeats a long member or value too often is refused', () => {
  const client = filled();
  const long = 'x'.repeat(60_000);
  for (const line of [`sadd ls ${long}`, `zadd lz 1 ${long}`, `hset lh a ${long}`]) client.ask(line);
  for (const line of ['srandmember ls -300', 'zrandmember lz -300', 'hrandfield lh -300 withvalues']) {
    assert.equal(client.ask(line).slice(0, 40), outOfRange, line);
  }
  assert.equal(client.ask(`srandmember s -${2 ** 20 + 1}`).slice(0, 40), outOfRange);
  assert.match(client.ask(`hmget lh${' a'.repeat(600)}`).slice(0, 40), /^-ERR the reply would be more/);
  assert.match(client.ask('hrandfield lh -300'), /^\*300\|/);
});

it('a field expires in the year 4199 at the latest', () => {
  const client = filled();
  const last = 2 ** 46 - 1;
  assert.equal(client.ask(`hpexpireat h ${last} fields 1 a`), '*1|:1|');
  const seconds = Math.ceil(last / 1000);
  const tooLate = { hpexpireat: last + 1, hpexpire: last, hexpireat: seconds, hexpire: seconds - 10 };
  for (const [name, time] of Object.entries(tooLate)) {
    assert.equal(
      client.ask(`${name} h ${time} fields 1 a`),
      `-ERR invalid expire time in '${name}' command|`,
    );
  }
  assert.equal(client.ask('hpexpiretime h fields 1 a'), `*1|:${last}|`);
});

it('field commands that set no expiry have their own error for an invalid number of fields', () => {
  const client = filled();
  for (const name of ['httl', 'hpttl', 'hexpiretime', 'hpexpiretime', 'hpersist']) {
    assert.equal(client.ask(`${name} h fields 0 a`), '-ERR Number of fields must be a positive integer|');
  }
});

it('a cursor is any unsigned 64-bit integer', () => {
  const client = filled();
  client.ask(`sadd large ${Array.from({ length: 200 }, (_, at) => `m${at}`).join(' ')}`);
  assert.equal(client.ask(`sscan large ${2n ** 64n - 1n}`), '*2|$1|0|*0|');
  assert.equal(client.ask('sscan s 007'), '*2|$1|0|*1|$1|a|');
  for (const cursor of [2n ** 64n, -1, 1.5, '+'])
    assert.equal(client.ask(`hscan h ${cursor}`), '-ERR invalid cursor|');
});

it('a bound of a score range may overflow a double, but a score may not', () => {
  const client = filled();
  assert.equal(client.ask('zcount z -1e999 (1e999'), ':1|');
  assert.equal(client.askArgs(['zcount', 'z', ' 1', '( 2']), ':1|');
  assert.equal(client.askArgs(['zcount', 'z', '1 ', '2']), '-ERR min or max is not a float|');
  assert.equal(client.ask('zadd z 1e999 a'), '-ERR value is not a valid float|');
});

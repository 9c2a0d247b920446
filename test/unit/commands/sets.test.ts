/** Set commands. `test/differential/collections.ts` compares their replies with those of Redis. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

it('a stored result replaces its destination, even if that is one of the source sets', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('sadd {t}a 1 2 3');
  client.ask('sadd {t}b 2 3 4');
  client.ask('expire {t}a 100');
  client.ask('set {t}text word');
  assert.equal(client.ask('sunionstore {t}text {t}a {t}b'), ':4|');
  assert.equal(client.ask('type {t}text'), '+set|');
  assert.equal(client.ask('sinterstore {t}a {t}a {t}b'), ':2|');
  assert.equal(client.ask('smembers {t}a'), '*2|$1|2|$1|3|');
  assert.equal(client.ask('ttl {t}a'), ':-1|');
  assert.equal(client.ask('sdiffstore {t}a {t}b {t}text'), ':0|');
  assert.equal(client.ask('exists {t}a'), ':0|');
});

it('a reply that would be too large is refused', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('sadd s 1');
  assert.equal(client.ask('srandmember s -9000000000000000000'), '-ERR value is out of range|');
  assert.equal(client.ask('srandmember s -2'), '*2|$1|1|$1|1|');
});

it('draws every member about as often as the others', () => {
  const { client } = fakeServer(new FakeNode());
  const counts = new Map<string, number>();
  for (let i = 0; i < 600; i++) {
    client.ask('sadd s a b c');
    const drawn = client.ask(i % 2 === 0 ? 'spop s' : 'srandmember s');
    counts.set(drawn, (counts.get(drawn) ?? 0) + 1);
  }
  assert.equal(counts.size, 3);
  for (const [drawn, count] of counts) assert.ok(count > 140 && count < 260, `${drawn} ${count} times`);
});

for (const count of [2, 20])
  it(`draws ${count} distinct members of 40, each about as often as the others`, () => {
    const { client } = fakeServer(new FakeNode());
    client.ask(`sadd s ${Array.from({ length: 40 }, (_, at) => `m${at}`).join(' ')}`);
    const counts = new Map<string, number>();
    for (let drawn = 0; drawn < 8000; drawn += count) {
      const members = client.ask(`srandmember s ${count}`).match(/m\d+/g)!;
      assert.equal(new Set(members).size, count);
      for (const member of members) counts.set(member, (counts.get(member) ?? 0) + 1);
    }
    assert.equal(counts.size, 40);
    for (const [member, times] of counts) assert.ok(times > 140 && times < 260, `${member} ${times} times`);
  });

it("a reply in a transaction has the form of its client's protocol version", () => {
  const { client } = fakeServer(new FakeNode());
  const exec = (): string => {
    client.ask('multi');
    client.ask('hset h a 1');
    client.ask('hrandfield h 1 withvalues');
    return client.ask('exec');
  };
  assert.equal(exec(), '*2|:1|*2|$1|a|$1|1|');
  client.ask('hello 3');
  assert.equal(exec(), '*2|:0|*1|*2|$1|a|$1|1|');
});

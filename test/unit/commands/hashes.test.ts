/** Hash commands. `test/differential/collections.ts` compares their replies with those of Redis. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

/** Each line is a command, ` → ` and its reply. */
function assertTranscript(script: string) {
  const node = new FakeNode();
  const { client } = fakeServer(node);
  for (const line of script.trim().split('\n')) {
    const [command, expected] = line.trim().split(' → ') as [string, string];
    assert.equal(client.ask(command), expected, command);
  }
  return { client, node };
}

it('a hash has fields, a type and a TTL, and is deleted with its last field', () => {
  assertTranscript(`
    hset h b 2 a 1 → :2|
    hset h a 3 → :0|
    hgetall h → *4|$1|a|$1|3|$1|b|$1|2|
    type h → +hash|
    get h → -WRONGTYPE Operation against a key holding the wrong kind of value|
    hlen h → :2|
    expire h 100 → :1|
    ttl h → :100|
    hincrby h b 5 → :7|
    ttl h → :100|
    persist h → :1|
    ttl h → :-1|
    scan 0 type hash → *2|$1|0|*1|$1|h|
    hdel h a b c → :2|
    exists h → :0|
    set s text → +OK|
    hset s a 1 → -WRONGTYPE Operation against a key holding the wrong kind of value|
    hset h a 1 → :1|
    del h → :1|
    hgetall h → *0|
    hset h a 1 → :1|
    set h text → +OK|
    get h → $4|text|
  `);
});

it('each command of a transaction on a hash sees the earlier ones, and an error does not stop the rest', () => {
  assertTranscript(`
    multi → +OK|
    hset h a 1 → +QUEUED|
    hincrby h a x → +QUEUED|
    hincrby h a 4 → +QUEUED|
    del h → +QUEUED|
    hset h b 1 → +QUEUED|
    set h v → +QUEUED|
    hget h b → +QUEUED|
    del h → +QUEUED|
    hset h c 9 → +QUEUED|
    hgetall h → +QUEUED|
    exec → *10|:1|-ERR value is not an integer or out of range|:5|:1|:1|+OK|-WRONGTYPE Operation against a key holding the wrong kind of value|:1|:1|*2|$1|c|$1|9|
    hgetall h → *2|$1|c|$1|9|
  `);
});

it('a field has its own TTL', () => {
  const { client, node } = assertTranscript(`
    hset h a 1 b 2 c 3 → :3|
    hexpire h 100 fields 3 a b x → *3|:1|:1|:-2|
    httl h fields 3 a c x → *3|:100|:-1|:-2|
    hexpire h 50 nx fields 1 a → *1|:0|
    hexpire h 50 gt fields 1 a → *1|:0|
    hexpire h 200 gt fields 2 a c → *2|:1|:0|
    hexpire h 10 lt fields 2 b c → *2|:1|:1|
    hincrby h b 5 → :7|
    hpttl h fields 1 b → *1|:10000|
    hpersist h fields 2 c x → *2|:1|:-2|
    hexpire h 0 fields 1 a → *1|:2|
    hgetall h → *4|$1|b|$1|7|$1|c|$1|3|
    ttl h → :-1|
    hexpire h -1 fields 1 a → -ERR invalid expire time, must be >= 0|
    hexpire h 5 1 a x y → -ERR unknown argument: 1|
    hexpire h 5 fields 0 x → -ERR Parameter \`numFields\` should be greater than 0|
    hexpire h 5 fields 2 x → -ERR wrong number of arguments|
    httl none fields 1 a → *1|:-2|
  `);
  node.now += 10_000;
  assert.equal(client.ask('hgetall h'), '*2|$1|c|$1|3|');
  assert.equal(client.ask('hpexpire h 5 fields 1 c'), '*1|:1|');
  node.now += 10;
  assert.equal(client.ask('exists h'), ':0|');
  assert.equal(client.ask('hlen h'), ':0|');
});

it('the expiry of a field is set and read as Unix time in seconds or milliseconds', () => {
  // The node's clock is at 1700000000 s.
  const { client, node } = assertTranscript(`
    hset h a 1 b 2 c 3 d 4 → :4|
    hexpireat h 1700000100 fields 2 a x → *2|:1|:-2|
    hexpiretime h fields 3 a b x → *3|:1700000100|:-1|:-2|
    hpexpiretime h fields 3 a b x → *3|:1700000100000|:-1|:-2|
    httl h fields 1 a → *1|:100|
    hexpireat h 1700000200 xx fields 2 a b → *2|:1|:0|
    hexpireat h 1700000300 nx fields 2 a b → *2|:0|:1|
    hexpireat h 1700000250 gt fields 3 a b c → *3|:1|:0|:0|
    hexpireat h 1700000260 lt fields 3 a b c → *3|:0|:1|:1|
    hexpiretime h fields 3 a b c → *3|:1700000250|:1700000260|:1700000260|
    hpexpireat h 1700000400000 fields 1 b → *1|:1|
    hset h c 5 → :0|
    hexpiretime h fields 2 b c → *2|:1700000400|:-1|
    hexpireat h 1600000000 fields 1 d → *1|:2|
    hexists h d → :0|
    hexpireat none 1700000100 fields 1 a → *1|:-2|
    hexpiretime none fields 2 a b → *2|:-2|:-2|
    set s text → +OK|
    hexpireat s 1700000100 fields 1 a → -WRONGTYPE Operation against a key holding the wrong kind of value|
    hexpiretime s fields 1 a → -WRONGTYPE Operation against a key holding the wrong kind of value|
  `);
  node.now += 251_000;
  assert.equal(client.ask('hexpiretime h fields 2 a b'), '*2|:-2|:1700000400|');
});

it('a hash is renamed and copied with its fields and their expiry', () => {
  assertTranscript(`
    hset h a 1 b 2 → :2|
    hexpire h 50 fields 1 a → *1|:1|
    expire h 100 → :1|
    set text x → +OK|
    copy h text → :0|
    copy h text replace → :1|
    hgetall text → *4|$1|a|$1|1|$1|b|$1|2|
    httl text fields 2 a b → *2|:50|:-1|
    ttl text → :100|
    rename h other → +OK|
    exists h → :0|
    hlen other → :2|
    renamenx other text → :0|
    multi → +OK|
    rename other h → +QUEUED|
    hget h b → +QUEUED|
    exec → *2|+OK|$1|2|
  `);
});

it('HSCAN returns a small hash at once, and paginates one with long values', () => {
  const { client } = fakeServer(new FakeNode());
  const pagesOf = (key: string): number[] => {
    const sizes: number[] = [];
    const seen = new Set<string>();
    for (let cursor = '0'; sizes.length === 0 || cursor !== '0';) {
      const [, , next, , ...fields] = client.ask(`hscan ${key} ${cursor} count 50 novalues`).split('|');
      cursor = next!;
      const names = fields.filter((word) => word.startsWith('f'));
      for (const name of names) seen.add(name);
      sizes.push(names.length);
    }
    assert.equal(seen.size, 72);
    return sizes;
  };
  for (let at = 0; at < 72; at++) {
    client.ask(`hset short f${at} ${'x'.repeat(64)}`);
    client.ask(`hset long f${at}${'x'.repeat(64)} 1`);
  }
  assert.deepEqual(pagesOf('short'), [72]);
  assert.deepEqual(pagesOf('long'), [50, 22]);
});

it('a script renames and copies collections', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('hset {q}a f 1');
  const script = 'redis.call("RENAME", KEYS[1], KEYS[2]) return redis.call("COPY", KEYS[2], KEYS[1])';
  assert.equal(client.askArgs(['EVAL', script, '2', '{q}a', '{q}b']), ':1|');
  for (const key of ['{q}a', '{q}b']) assert.equal(client.ask(`hget ${key} f`), '$1|1|');
});

it('a new collection gets the default TTL of its policy, and an existing one keeps its own', () => {
  const node = new FakeNode();
  node.policy = { ...POLICY_PRESETS['PA/EC'], ttlMs: 1000 };
  const { client } = fakeServer(node);
  assert.equal(client.ask('hset h a 1'), ':1|');
  assert.equal(client.ask('pttl h'), ':1000|');
  assert.equal(client.ask('persist h'), ':1|');
  assert.equal(client.ask('hset h b 2'), ':1|');
  assert.equal(client.ask('pttl h'), ':-1|');
  assert.equal(client.ask('del h'), ':1|');
  assert.equal(client.ask('rpush h x'), ':1|');
  assert.equal(client.ask('pttl h'), ':1000|');
});

it('a script copies a hash', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('hset {h}1 a 1');
  assert.equal(
    client.askArgs(['eval', "return redis.call('copy', KEYS[1], KEYS[2])", '2', '{h}1', '{h}2']),
    ':1|',
  );
  assert.equal(client.ask('hget {h}2 a'), '$1|1|');
});

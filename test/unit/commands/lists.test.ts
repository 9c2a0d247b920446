/** List commands. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Collection } from '../../../src/rows/collection.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

/** Each line is a command, ` → ` and its reply. */
function assertTranscript(script: string): void {
  const { client } = fakeServer(new FakeNode());
  for (const line of script.trim().split('\n')) {
    const [command, expected] = line.trim().split(' → ') as [string, string];
    assert.equal(client.ask(command), expected, command);
  }
}

it('a list keeps its order under pushes and inserts, and is deleted with its last element', () => {
  assertTranscript(`
    rpush l c d → :2|
    lpush l b a → :4|
    linsert l after b x → :5|
    linsert l after x y → :6|
    linsert l before x w → :7|
    linsert l before a first → :8|
    linsert l after d last → :9|
    linsert l after nowhere z → :-1|
    lrange l 0 -1 → *9|$5|first|$1|a|$1|b|$1|w|$1|x|$1|y|$1|c|$1|d|$4|last|
    lset l -1 end → +OK|
    lindex l 8 → $3|end|
    type l → +list|
    ltrim l 2 -3 → +OK|
    lrange l 0 -1 → *5|$1|b|$1|w|$1|x|$1|y|$1|c|
    lpop l 2 → *2|$1|b|$1|w|
    rpop l 9 → *3|$1|c|$1|y|$1|x|
    exists l → :0|
    lpushx l a → :0|
    lpop l → $-1|
    lpop l 1 → *-1|
  `);
});

it('an element moves to another list, and a rotated list keeps its TTL', () => {
  assertTranscript(`
    rpush {t}a 1 → :1|
    expire {t}a 100 → :1|
    lmove {t}a {t}a left right → $1|1|
    ttl {t}a → :100|
    rpush {t}a 2 3 → :3|
    rpoplpush {t}a {t}b → $1|3|
    lmove {t}a {t}b LEFT RIGHT → $1|1|
    lrange {t}b 0 -1 → *2|$1|3|$1|1|
    set {t}s text → +OK|
    lmove {t}a {t}s left left → -WRONGTYPE Operation against a key holding the wrong kind of value|
    lrange {t}a 0 -1 → *1|$1|2|
    lmove {t}none {t}s left left → $-1|
  `);
});

it('a field or member that is too long is refused', () => {
  const { client } = fakeServer(new FakeNode(3, 1024 ** 3));
  const long = 'x'.repeat(65_001);
  for (const command of [`hset h ${long} 1`, `sadd s a ${long}`, `zadd z 1 ${long}`]) {
    assert.match(client.ask(command), /^-ERR a field, member or position of 65001 bytes/);
  }
  assert.equal(client.ask('exists h s z'), ':0|');
});

it('LREM with a count reads no further than the last element that it removes', (test) => {
  const { client } = fakeServer(new FakeNode());
  client.ask(`rpush l a b a ${'x '.repeat(100)}a b a`);
  const { mock } = test.mock.method(Collection.prototype, 'valueOfEntry');
  assert.equal(client.ask('lrem l 2 a'), ':2|');
  assert.equal(client.ask('lrem l -1 b'), ':1|');
  assert.equal(mock.callCount(), 5);
  assert.equal(client.ask('lindex l 0'), '$1|b|');
  assert.equal(client.ask('lrem l 0 a'), ':2|');
});

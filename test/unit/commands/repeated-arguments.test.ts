/**
 * Commands with very many arguments, or with one large key named many times, need neither quadratic time nor unbounded
 * memory.
 */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { encodeReplies, ReplyList } from '../../../src/commands/transactions/codec.ts';
import { type MapReply, NULL_ARRAY, OK, type RespValue } from '../../../src/resp/value.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { type FakeClient, fakeServer } from '../../support/fake-server.ts';

function times(count: number, words: (at: number) => string | string[]): string[] {
  return Array.from({ length: count }, (_, at) => words(at)).flat();
}

function newClient(node: FakeNode = new FakeNode()): FakeClient {
  return fakeServer(node).client;
}

/** Bounds the CPU time. These commands take less than a second, and many seconds with a quadratic algorithm. */
function assertFast(run: () => void): void {
  const before = process.threadCpuUsage();
  run();
  const seconds = process.threadCpuUsage(before).user / 1e6;
  assert.ok(seconds < 3, `it took ${seconds} s`);
}

it('WATCH does not iterate over the keys that are already watched', (t) => {
  const client = newClient();
  client.askArgs(['WATCH', ...times(100, (at) => `{k}${at}`)]);
  const keys = client.session.watched.keys();
  t.mock.method(client.session.watched, 'keys', () => keys);
  assert.equal(client.ask('WATCH {k}more'), '+OK|');
  assert.ok([...keys].length >= 99);
});

it('CLIENT TRACKING takes 60,000 prefixes, and names the first that overlaps', () => {
  const client = newClient();
  const on = ['CLIENT', 'TRACKING', 'ON', 'BCAST'];
  const prefixes = times(60_000, (at) => ['PREFIX', `${at}:`]);
  assertFast(() => {
    assert.match(
      client.askArgs([...on, ...prefixes, 'PREFIX', '59999:a', 'PREFIX', '59998']),
      /'59998:' overlaps with another provided prefix '59998'/,
    );
    assert.equal(client.askArgs([...on, ...prefixes]), '+OK|');
    assert.match(client.askArgs([...on, 'PREFIX', '7:a']), /'7:a' overlaps with an existing prefix '7:'/);
  });
});

for (const start of ['~', '&', '>', '+select|']) {
  it(`ACL SETUSER takes 50,000 rules of ${start}`, () => {
    const rules = times(50_000, (at) => start + at);
    assertFast(() => assert.equal(newClient().askArgs(['ACL', 'SETUSER', 'u', ...rules]), '+OK|'));
  });
}

it('the description of a command that is named twice is built once', () => {
  const client = newClient();
  for (let call = 0; call < 100; call++) client.ask('SET a 1');
  const [one, other] = client.send(['COMMAND', 'INFO', 'set', 'set']).reply as RespValue[];
  assert.equal(one, other);
  for (const start of ['COMMAND DOCS', 'LATENCY HISTOGRAM']) {
    const { pairs } = client.send(`${start} set set`.split(' ')).reply as MapReply;
    assert.equal(pairs[0]![1], pairs[1]![1], start);
  }
});

it('CLIENT LIST is refused if its reply exceeds the longest string', () => {
  const client = newClient();
  client.askArgs(['CLIENT', 'SETNAME', 'x'.repeat(100_000)]);
  assert.match(
    client.askArgs(['CLIENT', 'LIST', 'ID', ...times(6000, () => '1')]),
    /^-ERR the list would be/,
  );
});

it('SORT is limited to a million values with several GET options, and to 512 MiB', () => {
  const client = newClient();
  client.askArgs(['RPUSH', 'list', ...times(1000, () => '1')]);
  const gets = times(1001, () => ['GET', '#']);
  assert.match(
    client.askArgs(['SORT', 'list', ...gets]),
    /^-ERR SORT with several GET options may return at most 1000000/,
  );
  assert.match(client.askArgs(['SORT', 'list', 'LIMIT', '0', '2', ...gets]), /^\*2002\|/);
  client.askArgs(['SET', 'large1', 'x'.repeat(1_000_000)]);
  assert.match(client.ask('SORT list BY large* ALPHA'), /^-ERR the values are more than 536870912 bytes/);
});

it('a set that is named 20,000 times is read once', () => {
  const client = newClient();
  client.askArgs(['SADD', '{k}a', ...times(20_000, String)]);
  const same = times(19_998, () => '{k}a');
  assertFast(() => {
    assert.equal(client.askArgs(['SUNIONSTORE', '{k}b', ...same]), ':20000|');
    assert.equal(client.askArgs(['SINTERSTORE', '{k}c', ...same]), ':20000|');
  });
  assert.equal(client.ask('SDIFFSTORE {k}d {k}a {k}a'), ':0|');
});

it('BITOP reads a key once, or twice where that makes XOR cancel out', () => {
  const node = new FakeNode();
  const client = newClient(node);
  client.ask('SET a abc');
  for (const [operation, count, value] of [
    ['OR', 1000, 'abc'],
    ['AND', 1000, 'abc'],
    ['XOR', 1001, 'abc'],
    ['XOR', 1000, '\0\0\0'],
  ] as const) {
    node.log.length = 0;
    assert.equal(client.askArgs(['BITOP', operation, 'b', ...times(count, () => 'a')]), ':3|');
    assert.ok(node.log.length <= 3);
    assert.equal(client.ask('GET b'), `$3|${value}|`);
  }
});

it('a transaction ends as soon as its replies are too long', () => {
  const replies = new ReplyList(10_000);
  const large = times(1000, String).map(bytesOf);
  assert.throws(() => {
    for (let count = 0; count < 3; count++) replies.add(large);
  }, /would be more than 10000 bytes/);
});

it('replies that are encoded incrementally equal those that are encoded at once', () => {
  const all = [OK, [1, [NULL_ARRAY]], 7, new Uint8Array(300), null, NULL_ARRAY, OK];
  const replies = new ReplyList(1000);
  for (const reply of all) replies.add(reply);
  assert.equal(byteString(replies.end() as Uint8Array), byteString(encodeReplies(all, 1000)));
});

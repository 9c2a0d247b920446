/** KEYS and INFO take bounded memory and time, however large a database is. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RequestOptions, ScanDone } from '../../../src/node/api/api.ts';
import { LONG_REPLY_BYTES_MAX } from '../../../src/resp/long-reply.ts';
import { KIND_STRING } from '../../../src/rows/row.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

const keyBytes = 1024 * 1024;

/** Each page has one long key, and there is always a further page. */
class EndlessNode extends FakeNode {
  pages = 0;

  override scan(cursor: number, _count: number, _options: RequestOptions, done: ScanDone): void {
    this.pages++;
    done(undefined, { cursor: cursor + 1, entries: [{ key: 'k'.repeat(keyBytes), kind: KIND_STRING }] });
  }
}

test('KEYS is refused as soon as its reply is too long', () => {
  const node = new EndlessNode();
  assert.match(fakeServer(node).client.ask('keys *'), /^-ERR the reply would be more than/);
  assert.equal(node.pages, LONG_REPLY_BYTES_MAX / keyBytes);
});

test('INFO samples a database other than 0 at one position, and waits a second at most', (context) => {
  const node = new FakeNode();
  const { client } = fakeServer(node);
  client.ask('select 1');
  for (let at = 0; at < 1000; at++) client.ask(`set key:${at} v ex 100`);
  const scan = context.mock.method(node, 'scan');
  assert.match(client.ask('info keyspace'), /db1:keys=1000,expires=1000,/);
  const requests = scan.mock.calls.map(({ arguments: [cursor, , { timeoutMs }] }) => [cursor, timeoutMs]);
  assert.deepEqual(requests, [[0, 1000]]);
});

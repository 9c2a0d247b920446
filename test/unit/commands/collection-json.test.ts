/** Reading a collection as JSON. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bytesOf, utf8Text } from '../../../src/base/bytes.ts';
import { readVersionsAsJson } from '../../../src/commands/collection-json.ts';
import type { ReadBarrier } from '../../../src/node/api/read-barrier.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

test('field names are escaped, and binary values are base64', () => {
  const node = new FakeNode();
  const fields = ['a"\\', '1', 'b\n', 'a\x80', '\xc3\xa9', '\xc3\xa9', '\xff', '\xc3a'];
  fakeServer(node).client.send(['HSET', 'h', ...fields.map(bytesOf)]);
  let text = '';
  readVersionsAsJson(node, 'h', {}, (_, read) => {
    text = utf8Text(read!.versions[0]!.value);
  });
  assert.deepEqual(JSON.parse(text), { 'a"\\': 1, 'b\n': { base64: 'YYA=' }, é: 'é', ÿ: { base64: 'w2E=' } });
});

test('the second read uses the barrier only if the first was answered at once', (t) => {
  const node = new FakeNode();
  fakeServer(node).client.ask('HSET h f v');
  const barrier: ReadBarrier = { state: 'passed', group: 1, openedAt: 0, addWaiter: () => {} };
  const { mock } = t.mock.method(node, 'readCollection');
  readVersionsAsJson(node, 'h', { barrier }, () => {});
  node.holdsReplies = true;
  readVersionsAsJson(node, 'h', { barrier }, () => {});
  node.holdsReplies = false;
  node.release();
  assert.deepEqual(
    mock.calls.map(({ arguments: [, options] }) => options!.barrier),
    [barrier, undefined],
  );
});

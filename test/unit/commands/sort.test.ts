/** The cases of SORT that the comparison with Redis does not cover: transactions, scripts, other databases and pipelines. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer, showReply } from '../../support/fake-server.ts';

it('SORT looks up keys of its own database, also in transactions and scripts', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('rpush {l} 1 2');
  client.ask('set w1 other');
  for (const database of ['0', '3']) {
    client.ask(`select ${database}`);
    client.ask('del {l}');
    client.ask('rpush {l} 1 2 3');
    client.askArgs(['mset', '{l}1', '9', '{l}2', '5', '{l}3', '7']);
    const sorted = '*3|$1|2|$1|3|$1|1|';
    assert.equal(client.ask('sort {l} by {l}*'), sorted);
    assert.equal(
      client.askArgs(['eval', "return redis.call('sort', KEYS[1], 'by', '{l}*')", '1', '{l}']),
      sorted,
    );
    client.ask('multi');
    client.ask('sort {l} by {l}* get {l}* store {l}sorted');
    client.ask('lrange {l}sorted 0 -1');
    assert.equal(client.ask('exec'), '*2|:3|*3|$1|5|$1|7|$1|9|');
  }
});

it('SORT STORE deletes its destination if the result is empty, and refuses an invalid one', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('set target text');
  assert.equal(client.ask('sort none store target'), ':0|');
  assert.equal(client.ask('exists target'), ':0|');
  client.ask('rpush l a');
  assert.match(client.askArgs(['sort', 'l', 'alpha', 'store', 'x'.repeat(65_001)]), /^-ERR key is too long/);
  assert.equal(client.askArgs(['sort', 'l', 'alpha', 'get', `${'x'.repeat(65_000)}*`]), '*1|$-1|');
  assert.equal(client.ask('command getkeys sort l by w* store target'), '*2|$1|l|$6|target|');
});

it('SORT waits for the earlier commands of its pipeline, because it may read their keys', () => {
  const node = new FakeNode();
  const { client } = fakeServer(node);
  node.holdsReplies = true;
  const commands = ['rpush l 1 2', 'rpush l 3', 'sort_ro l by w*', 'set w3 0', 'sort_ro l by w*'];
  const answers = ['mset w1 9 w2 5 w3 7', ...commands].map((line) => client.send(line.split(' ')));
  while (node.held.length > 0) node.release();
  assert.deepEqual(
    answers.map(({ reply }) => showReply(reply)),
    ['+OK|', ':2|', ':3|', '*3|$1|2|$1|3|$1|1|', '+OK|', '*3|$1|3|$1|2|$1|1|'],
  );
});

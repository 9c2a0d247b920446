/** HyperLogLog cases that Redis cannot be compared on: concurrently written siblings. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { CONTEXT_NONE, emptySet, writeInto } from '../../../src/causality/version-set.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { KIND_STRING } from '../../../src/rows/row.ts';
import { type RowVersions, rowOfVersions } from '../../../src/rows/siblings.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

it('siblings are counted as one HyperLogLog, and PFADD merges them', () => {
  const node = new FakeNode();
  const { client } = fakeServer(node);
  client.ask('pfadd one a b c');
  client.ask('pfadd other c d e');
  let set: RowVersions = emptySet();
  for (const [at, key] of ['one', 'other'].entries()) {
    const value = client.send(['get', key]).reply as Uint8Array;
    const event = { actor: at + 1, counter: 1, time: node.now, logical: at + 1 };
    set = writeInto(set, CONTEXT_NONE, event, { kind: KIND_STRING, value, expireAt: 0 });
  }
  node.rows.set('both', rowOfVersions(rowKeyOf('both'), set)!);
  assert.equal(client.ask('pfcount both'), ':5|');
  assert.equal(client.ask('pfadd both a'), ':0|', 'one of the siblings already had the register');
  assert.match(client.ask('dure.get both'), /values\|\*1\|/, 'one value replaced both siblings');
  assert.equal(client.ask('pfcount both'), ':5|');
});

it('HyperLogLog commands work in scripts and transactions', () => {
  const { client } = fakeServer(new FakeNode());
  const script = "redis.call('pfadd', KEYS[1], 'a', 'b') return redis.call('pfcount', KEYS[1])";
  assert.equal(client.askArgs(['eval', script, '1', 'k']), ':2|');
  client.ask('multi');
  client.ask('pfadd k c');
  client.ask('pfmerge {k}2 k');
  assert.equal(client.ask('exec'), '*2|:1|+OK|');
  assert.equal(client.ask('pfcount {k}2'), ':3|');
});

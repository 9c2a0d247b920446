/** Edge cases of BITFIELD. Random commands are compared with Redis in `test/differential/commands.ts`. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

it('a negative number overflows an unsigned field in SET, and underflows it in INCRBY', () => {
  const { client } = fakeServer(new FakeNode());
  assert.equal(client.ask('bitfield b overflow sat set u5 2 -3 get u5 2'), '*2|:0|:31|');
  assert.equal(client.ask('bitfield b overflow sat incrby u5 2 -40'), '*1|:0|');
  assert.equal(client.ask('bitfield b set u5 2 -3 get u5 2'), '*2|:0|:29|');
});

it('BITFIELD_RO accepts OVERFLOW, and a field at the highest offset', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('set b A');
  assert.equal(client.ask('bitfield_ro b overflow fail get u8 0 get i9 4294967295'), '*2|:65|:0|');
});

it('fields far beyond the size limit are refused without allocating memory', () => {
  const { client } = fakeServer(new FakeNode());
  const steps = [400, 300, 200, 100].map((before) => `set u8 ${2 ** 32 - before} 1`);
  const before = process.memoryUsage.rss();
  assert.match(client.ask(`bitfield b ${steps.join(' ')}`), /^-ERR .*limit/);
  assert.ok(process.memoryUsage.rss() - before < 256 * 1024 ** 2);
  assert.equal(client.ask('exists b'), ':0|');
});

/** The client spreads its reads of a hot key under `PA/EL` over all nodes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HotSlots } from '../../../client/hot-slots.ts';
import { connect } from '../../../client/index.ts';
import { MapReply } from '../../../src/resp/value.ts';
import { ScriptedCluster } from '../../support/scripted-cluster.ts';
import { until } from '../../support/wait.ts';

test('a slot is hot while it is read often and not written', () => {
  const slots = new HotSlots();
  const readOften = (now: number) => Array.from({ length: 40 }, () => slots.read(7, now));
  assert.equal(readOften(0).indexOf(true), 39);
  assert.deepEqual([slots.read(7, 250), slots.read(8, 250), slots.read(7, 500)], [true, false, false]);
  readOften(500);
  slots.written(7);
  assert.equal(slots.read(7, 500), false);
  readOften(500);
  assert.equal(slots.read(7, 5000), false);
});

test('only a key under PA/EL is read at every node', async () => {
  const nodes = await ScriptedCluster.start(3);
  const rule = (prefix: string, policy: string) =>
    new MapReply([
      ['prefix', prefix],
      ['policy', policy],
    ]);
  nodes.script = ([name]) =>
    name === 'DURE.POLICY' ? [rule('', 'PA/EC'), rule('cache:', 'PA/EL')] : 'default';
  const client = await connect({ nodes: nodes.addresses });
  const readers = (key: string) =>
    nodes.nodes.filter(({ received }) => received.some((args) => args.join(' ') === `GET ${key}`)).length;
  const readOften = (key: string) => Promise.all(Array.from({ length: 300 }, () => client.get(key)));
  try {
    await until(
      async () => (await readOften('cache:a')) && readers('cache:a') === 3,
      'all nodes serve the key',
    );
    await readOften('session:a');
    assert.equal(readers('session:a'), 1);
  } finally {
    await client.close({ graceMs: 0 });
    await nodes.close();
  }
});

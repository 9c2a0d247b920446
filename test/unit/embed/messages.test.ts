/** Messages, scripts and the near cache of an embedded node, which has the same API as the client. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  createNode,
  defineScript,
  type EmbeddedNode,
  type Message,
  textCodec,
} from '../../../embed/index.ts';
import { freePortBase } from '../../support/ports.ts';
import { until } from '../../support/wait.ts';

async function withTwo(
  run: (one: EmbeddedNode<unknown>, two: EmbeddedNode<unknown>) => Promise<void>,
): Promise<void> {
  const base = await freePortBase(2);
  const members = [0, 1].map((at) => ({ id: `m${at}`, peerPort: base + at }));
  const creations = members.map(({ id }) =>
    createNode({ nodeId: id, clusterName: 'told', members, memory: true }),
  );
  const [one, two] = (await Promise.all(creations)) as [EmbeddedNode<unknown>, EmbeddedNode<unknown>];
  try {
    assert.equal(await one.linked(), true);
    assert.equal(await two.linked(), true);
    await run(one, two);
  } finally {
    await Promise.all([one, two].map((node) => node.close({ graceMs: 0 })));
  }
}

test('a near cache holds a remote key until another node writes it', async () => {
  const base = await freePortBase(2);
  const members = [0, 1].map((at) => ({ id: `m${at}`, peerPort: base + at }));
  // Reads of linearizable keys bypass the cache.
  const options = { clusterName: 'near', members, memory: true, replicas: 1, policy: 'PA/EC' } as const;
  const nearCache = { entriesMax: 100, bytesMax: 100_000 };
  const [one, two] = await Promise.all([
    createNode<number>({ ...options, nodeId: 'm0', nearCache }),
    createNode<number>({ ...options, nodeId: 'm1' }),
  ]);
  try {
    assert.equal(await one.linked(), true);
    assert.equal(await two.linked(), true);
    const remote = Array.from({ length: 50 }, (_, at) => `k${at}`).find((key) => !one.holds(key))!;
    const local = Array.from({ length: 50 }, (_, at) => `k${at}`).find((key) => one.holds(key))!;
    for (let round = 0; round < 5; round++) {
      await two.put(remote, round);
      await two.put(local, round);
      await until(async () => (await one.get(remote)) === round, 'the node reads the new value');
      const { nearHits, nearMisses } = one.metrics();
      for (let at = 0; at < 10; at++)
        assert.deepEqual([await one.get(remote), await one.get(local)], [round, round]);
      assert.ok(one.metrics().nearHits >= nearHits + 9);
      assert.ok(one.metrics().nearMisses <= nearMisses + 1);
    }
  } finally {
    await Promise.all([one.close({ graceMs: 0 }), two.close({ graceMs: 0 })]);
  }
});

test('a message reaches the subscribers of another node, through a callback and an iterator', () =>
  withTwo(async (one, two) => {
    const received: Message<unknown>[] = [];
    await using all = await two.subscribe({ channels: ['é'], patterns: ['*'] }, (message) =>
      received.push(message),
    );
    await using loop = await two.subscribe<string>('é', { codec: textCodec });
    assert.equal(await one.publish('é', { a: 1 }), 3);
    for await (const { value } of loop) {
      assert.equal(value, '{"a":1}');
      break;
    }
    assert.deepEqual(received, [
      { channel: 'é', pattern: undefined, value: { a: 1 } },
      { channel: 'é', pattern: '*', value: { a: 1 } },
    ]);
    await all.close();
    await until(
      async () => (await one.publish('é', 1)) === 0,
      'the publisher learns that no subscriber is left',
    );
    const last = await two.subscribe('a');
    await two.close();
    for await (const _ of last) assert.fail('nothing was published');
    await assert.rejects(two.subscribe('a'), { code: 'closed' });
    await assert.rejects(two.publish('a', 1), { code: 'closed' });
  }));

test('scripts run from either node, and their messages are delivered', () =>
  withTwo(async (one, two) => {
    const received: unknown[] = [];
    await using _ = await two.subscribe('sums', ({ value }) => received.push(value));
    const add = defineScript({
      lua: "local sum = redis.call('INCRBY', KEYS[1], ARGV[1]) redis.call('PUBLISH', 'sums', sum) return sum",
      keys: 1,
      read: Number,
    });
    for (const [at, node] of [one, two, one].entries()) {
      const sum: number = await node.run(add, ['n'], [2]);
      assert.equal(sum, at * 2 + 2);
    }
    await until(() => received.length === 3, 'three sums are received');
    const none = defineScript({ lua: 'return 1', keys: 0 });
    await assert.rejects(one.run(none, []), { code: 'invalid' });
    const twoKeys = defineScript({ lua: 'return 1', keys: 2 });
    assert.equal(await one.run(twoKeys, ['a', 'b']), 1);
    await assert.rejects(one.run(defineScript({ lua: 'return (', keys: 1 }), ['a']), { code: 'ERR' });
    await assert.rejects(
      one.run(defineScript({ function: 'unheard', keys: 1 }), ['a']),
      /no function unheard/,
    );
  }));

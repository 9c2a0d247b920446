/** Messages and scripts of an application that is a node: the same words as the client has, and the same cluster. */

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
  const made = members.map(({ id }) =>
    createNode({ nodeId: id, clusterName: 'told', members, memory: true }),
  );
  const [one, two] = (await Promise.all(made)) as [EmbeddedNode<unknown>, EmbeddedNode<unknown>];
  try {
    assert.equal(await one.linked(), true);
    assert.equal(await two.linked(), true);
    await run(one, two);
  } finally {
    await Promise.all([one, two].map((node) => node.close({ graceMs: 0 })));
  }
}

test('a near cache keeps what lies elsewhere, until it is written there', async () => {
  const base = await freePortBase(2);
  const members = [0, 1].map((at) => ({ id: `m${at}`, peerPort: base + at }));
  const options = { clusterName: 'near', members, memory: true, replicas: 1 } as const;
  const nearCache = { entriesMax: 100, bytesMax: 100_000 };
  const [one, two] = await Promise.all([
    createNode<number>({ ...options, nodeId: 'm0', nearCache }),
    createNode<number>({ ...options, nodeId: 'm1' }),
  ]);
  try {
    assert.equal(await one.linked(), true);
    assert.equal(await two.linked(), true);
    const far = Array.from({ length: 50 }, (_, at) => `k${at}`).find((key) => !one.holds(key))!;
    const near = Array.from({ length: 50 }, (_, at) => `k${at}`).find((key) => one.holds(key))!;
    for (let round = 0; round < 5; round++) {
      await two.put(far, round);
      await two.put(near, round);
      await until(async () => (await one.get(far)) === round, 'it reads what was written');
      const { nearHits, nearMisses } = one.metrics();
      for (let at = 0; at < 10; at++)
        assert.deepEqual([await one.get(far), await one.get(near)], [round, round]);
      assert.ok(one.metrics().nearHits >= nearHits + 9);
      assert.ok(one.metrics().nearMisses <= nearMisses + 1);
    }
  } finally {
    await Promise.all([one.close({ graceMs: 0 }), two.close({ graceMs: 0 })]);
  }
});

test('messages of one node are heard at the other, in a loop and by a function', () =>
  withTwo(async (one, two) => {
    const heard: Message<unknown>[] = [];
    await using all = await two.subscribe({ channels: ['é'], patterns: ['*'] }, (message) =>
      heard.push(message),
    );
    await using loop = await two.subscribe<string>('é', { codec: textCodec });
    assert.equal(await one.publish('é', { a: 1 }), 3);
    for await (const { value } of loop) {
      assert.equal(value, '{"a":1}');
      break;
    }
    assert.deepEqual(heard, [
      { channel: 'é', pattern: undefined, value: { a: 1 } },
      { channel: 'é', pattern: '*', value: { a: 1 } },
    ]);
    await all.close();
    await until(async () => (await one.publish('é', 1)) === 0, 'the other knows that nobody listens');
    const last = await two.subscribe('a');
    await two.close();
    for await (const _ of last) assert.fail('nothing was published');
    await assert.rejects(two.subscribe('a'), { code: 'closed' });
    await assert.rejects(two.publish('a', 1), { code: 'closed' });
  }));

test('scripts run where their keys are, and what they publish is heard', () =>
  withTwo(async (one, two) => {
    const heard: unknown[] = [];
    await using _ = await two.subscribe('sums', ({ value }) => heard.push(value));
    const add = defineScript({
      lua: "local sum = redis.call('INCRBY', KEYS[1], ARGV[1]) redis.call('PUBLISH', 'sums', sum) return sum",
      keys: 1,
      read: Number,
    });
    for (const [at, node] of [one, two, one].entries()) {
      const sum: number = await node.run(add, ['n'], [2]);
      assert.equal(sum, at * 2 + 2);
    }
    await until(() => heard.length === 3, 'three sums are heard');
    const none = defineScript({ lua: 'return 1', keys: 0 });
    await assert.rejects(one.run(none, []), { code: 'invalid' });
    const two1 = defineScript({ lua: 'return 1', keys: 2 });
    assert.equal(await one.run(two1, ['a', 'b']), 1);
    await assert.rejects(one.run(defineScript({ lua: 'return (', keys: 1 }), ['a']), { code: 'ERR' });
    await assert.rejects(
      one.run(defineScript({ function: 'unheard', keys: 1 }), ['a']),
      /no function unheard/,
    );
  }));

/** Transactions of a space, through the client and through an embedded node. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect, PreconditionError, type Space } from '../../../client/index.ts';
import { withClientAndNode } from '../../support/client-and-node.ts';
import { failure } from '../../support/failure.ts';
import { ScriptedCluster } from '../../support/scripted-cluster.ts';
import { until } from '../../support/wait.ts';

/** Runs a test through the client and through an embedded node, each with its own keys. */
function testBoth(title: string, run: (space: Space<unknown>) => Promise<void>): void {
  test(title, () =>
    withClientAndNode(async ({ client, node }) => {
      await run(client.space('client:'));
      await run(node.space('node:'));
    }),
  );
}

async function refused(call: Promise<unknown>): Promise<PreconditionError> {
  const error = await failure(call);
  assert.ok(error instanceof PreconditionError, String(error));
  assert.deepEqual([error.code, error.outcome], ['precondition-failed', 'fail']);
  return error;
}

testBoth('a list of operations runs in order, with a typed result for each', async (space) => {
  const [none, stock, order, read, gone] = await space.transaction([
    { check: '{c}order', exists: false },
    { increment: '{c}stock', by: 5 },
    { put: '{c}order', value: { item: 'tea' }, ttlMs: 60_000 },
    { get: '{c}order' },
    { delete: '{c}order' },
  ]);
  const sum: number = stock;
  const nothing: undefined = none ?? order ?? gone;
  assert.deepEqual([nothing, sum, read], [undefined, 5, { item: 'tea' }]);
  assert.equal(await space.get('{c}order'), undefined);
  assert.equal(await space.get('{c}stock'), 5, 'a counter reads as a number');
  assert.deepEqual(await space.transaction([]), []);
});

testBoth('changes to collections are atomic with the other operations', async (space) => {
  const [set, unset, length, first, none, isNew, wasThere] = await space.transaction([
    { set: '{c}cart', field: 'milk', value: 2 },
    { unset: '{c}cart', field: 'eggs' },
    { push: '{c}jobs', value: { id: 1 } },
    { shift: '{c}jobs' },
    { shift: '{c}jobs' },
    { add: '{c}tags', value: 'a' },
    { remove: '{c}tags', value: 'b' },
  ]);
  const nothing: undefined = set ?? unset;
  const numbers: number[] = [length, isNew, wasThere];
  assert.deepEqual([nothing, numbers, first, none], [undefined, [1, 1, 0], { id: 1 }, undefined]);
  assert.deepEqual(await space.get('{c}cart'), { milk: 2 });

  await space.transaction(async (transaction) => {
    transaction.put('{c}count', ((await transaction.get('{c}tags')) as string[]).length);
    transaction.change({ push: '{c}jobs', value: 'next' });
  });
  assert.deepEqual([await space.get('{c}count'), await space.get('{c}jobs')], [1, ['next']]);

  const error = await failure(
    space.transaction([
      { push: '{c}jobs', value: 'never' },
      { push: '{c}cart', value: 1 },
    ]),
  );
  assert.deepEqual([error.code, error.outcome], ['WRONGTYPE', 'fail']);
  assert.match(error.message, /\{c\}cart` is not a collection of that type/);
  assert.deepEqual(await space.list('{c}jobs').slice(), ['next']);
});

testBoth('failed checks are reported, and nothing is written', async (space) => {
  await space.put('{c}a', 'v');
  const { context } = await space.getVersions('{c}a');
  const error = await refused(
    space.transaction([
      { put: '{c}new', value: 1, ttlMs: 1000 },
      { check: '{c}a', exists: true },
      { check: '{c}a', exists: false },
      { check: '{c}a', value: 'w' },
      { check: '{c}none', context },
    ]),
  );
  assert.deepEqual(error.failed, [2, 3, 4]);
  assert.match(
    error.message,
    /:\{c\}a` already exists, .*has another value.*changed since it was read; nothing/,
  );
  assert.equal(await space.get('{c}new'), undefined);
  await space.transaction([
    { check: '{c}a', value: 'v' },
    { check: '{c}a', context },
    { put: '{c}a', value: 'v' },
  ]);
  assert.deepEqual((await refused(space.transaction([{ check: '{c}a', context }]))).failed, [0]);
  const text = await failure(space.transaction([{ put: '{c}new', value: 1 }, { increment: '{c}a' }]));
  assert.deepEqual([text.code, text.outcome], ['WRONGTYPE', 'fail']);
  assert.equal(await space.get('{c}new'), undefined);
});

testBoth('a transaction function is rerun until its reads are still valid', async (space) => {
  let runs = 0;
  const add = (): Promise<number> =>
    space.transaction(async (transaction) => {
      runs += 1;
      const sum = ((await transaction.get('{n}sum')) as number | undefined) ?? 0;
      transaction.put('{n}sum', sum + 1);
      transaction.increment('{n}times');
      return sum + 1;
    });
  const sums = await Promise.all(Array.from({ length: 20 }, add));
  assert.deepEqual(
    sums.toSorted((a, b) => a - b),
    Array.from({ length: 20 }, (_, i) => i + 1),
    'no sum is returned twice',
  );
  assert.ok(runs > 20, 'some functions were rerun');
  assert.deepEqual(await space.transaction([{ get: '{n}sum' }, { get: '{n}times' }]), [20, 20]);
});

testBoth('a transaction function reads its own writes, and an exception aborts it', async (space) => {
  await space.put('{f}a', 1);
  await space.transaction(async (transaction) => {
    transaction.put('{f}a', 2);
    assert.equal(await transaction.get('{f}a'), 2);
    transaction.delete('{f}a');
    assert.equal(await transaction.get('{f}a'), undefined);
    transaction.increment('{f}a', 7);
    assert.match((await failure(transaction.get('{f}a'))).message, /read it before/);
  });
  assert.equal(await space.get('{f}a'), 7);
  const sold = new Error('sold out');
  const call = space.transaction((transaction) => {
    transaction.put('{f}a', 8);
    throw sold;
  });
  await assert.rejects(call, (error) => error === sold);
  assert.equal(await space.get('{f}a'), 7);
  assert.equal(await space.transaction(() => 'nothing to do'), 'nothing to do');
});

testBoth('a value that expires after it was read causes a rerun', async (space) => {
  await space.put('{e}short', 'x', { ttlMs: 1000 });
  const seen: unknown[] = [];
  await space.transaction(async (transaction) => {
    const value = await transaction.get('{e}short');
    seen.push(value);
    if (value !== undefined)
      await until(async () => (await space.get('{e}short')) === undefined, 'the value expires');
    transaction.put('{e}saw', value ?? 'nothing');
  });
  assert.deepEqual(seen, ['x', undefined]);
  assert.equal(await space.get('{e}saw'), 'nothing');
});

testBoth('a transaction may span slots', async (space) => {
  await space.transaction([
    { put: 'a', value: 1 },
    { increment: 'b', by: 2 },
  ]);
  await space.transaction(async (transaction) => transaction.put('c', await transaction.get('b')));
  assert.deepEqual(await space.transaction([{ get: 'a' }, { get: 'c' }]), [1, 2]);
});

test('in the mode split, a transaction over several slots is invalid', () =>
  withClientAndNode(
    async ({ spaces }) => {
      for (const space of Object.values(spaces)) {
        const error = await failure(
          space.transaction((transaction) => {
            transaction.put('a', 1);
            transaction.put('b', 1);
          }),
        );
        assert.deepEqual([error.code, error.outcome], ['invalid', 'fail']);
        assert.match(error.message, /'client:a' and 'client:b' are not: give them a common \{tag\}/);
        assert.equal(await space.get('a'), undefined);
      }
    },
    { crossSlot: 'split' },
  ));

testBoth('an invalid transaction is refused with the reason', async (space) => {
  const calls: readonly (readonly [RegExp, () => Promise<unknown>])[] = [
    [/`incr` is not an option/, () => space.transaction([{ incr: 'a' } as never])],
    [/must be an integer/, () => space.transaction([{ increment: 'a', by: 0.5 }])],
    [/ttlMs must be a positive integer/, () => space.transaction([{ put: 'a', value: 1, ttlMs: 0 }])],
    [/a list of operations, or a function/, () => space.transaction({} as never)],
    [/`ttl` is not an option of a call/, () => space.transaction([{ get: 'a' }], { ttl: 1 } as never)],
  ];
  for (const [message, call] of calls) {
    const error = await failure(call());
    assert.equal(error.code, 'invalid');
    assert.match(error.message, message);
  }
});

test('a transaction with an unknown outcome is retried without an id only if it is read-only', async () => {
  const nodes = await ScriptedCluster.start(2);
  const client = await connect({ nodes: nodes.addresses, requestIds: false });
  try {
    nodes.script = ([name]) => (name === 'DURE.TRANSACT' ? 'close' : 'default');
    const error = await failure(client.transaction([{ put: 'a', value: 1 }]));
    assert.deepEqual([error.outcome, error.retryable], ['unknown', false]);
    assert.equal(nodes.count('DURE.TRANSACT'), 1);
    await failure(client.transaction([{ get: 'a' }], { deadlineMs: 300 }));
    assert.ok(nodes.count('DURE.TRANSACT') > 2);
  } finally {
    await client.close({ graceMs: 0 });
    await nodes.close();
  }
});

test('a transaction invalidates its keys in the near cache', () =>
  withClientAndNode(async ({ client, login }) => {
    await client.put('client:a', 1);
    const near = await connect({
      ...login,
      consistency: 'PA/EC',
      nearCache: { entriesMax: 10, bytesMax: 10_000, ttlMs: 60_000 },
    });
    try {
      assert.equal(await near.get('client:a'), 1);
      assert.equal(near.metrics().nearEntries, 1);
      await near.transaction([{ increment: 'client:a' }]);
      assert.equal(await near.get('client:a'), 2);
    } finally {
      await near.close({ graceMs: 0 });
    }
  }));

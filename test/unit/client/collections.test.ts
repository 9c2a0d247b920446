/** Lists, hashes, sets, sorted sets and streams, through the client and through an embedded node. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bigintCodec, bytesCodec, type Space, textCodec } from '../../../client/index.ts';
import { createNode } from '../../../embed/index.ts';
import { withClientAndNode } from '../../support/client-and-node.ts';
import { failure } from '../../support/failure.ts';
import { delay } from '../../support/wait.ts';

/** Runs a test through the client and through an embedded node, each with its own keys. */
function testBoth(title: string, run: (space: Space<unknown>) => Promise<void>): void {
  test(title, () =>
    withClientAndNode(async ({ client, node }) => {
      await run(client.space('client:'));
      await run(node.space('node:'));
    }),
  );
}

interface Job {
  readonly id: number;
}

const job = (id: number): Job => ({ id });

testBoth('a list has the operations of an array', async (space) => {
  const jobs = space.list<Job>('jobs');
  assert.deepEqual([await jobs.size(), await jobs.slice(), await jobs.pop()], [0, [], undefined]);
  assert.equal(await jobs.pushMany([]), 0);
  assert.equal(await jobs.push(job(1)), 1);
  assert.equal(await jobs.pushMany([job(2), job(3), job(2)]), 4);
  assert.equal(await jobs.unshift(job(0)), 5);
  const all = [0, 1, 2, 3, 2].map(job);
  assert.deepEqual(await jobs.slice(), all);
  for (const [from, to] of [
    [1, undefined],
    [1, 3],
    [-2, undefined],
    [0, -1],
    [0, 0],
    [3, 1],
  ] as const) {
    assert.deepEqual(await jobs.slice(from, to), all.slice(from, to), `${from} to ${to}`);
  }
  assert.deepEqual([await jobs.at(0), await jobs.at(-2), await jobs.at(9)], [job(0), job(3), undefined]);
  assert.deepEqual([await jobs.indexOf(job(2)), await jobs.indexOf(job(7))], [2, -1]);
  await jobs.set(0, job(8));
  assert.equal((await failure(jobs.set(9, job(9)))).code, 'ERR');
  assert.equal(await jobs.remove(job(2)), 2);
  assert.deepEqual([await jobs.shift(), await jobs.pop(), await jobs.slice()], [job(8), job(3), [job(1)]]);
  await jobs.pushMany([job(2), job(3), job(4)]);
  await jobs.trim(-2);
  assert.deepEqual(await jobs.slice(), [job(3), job(4)]);
  await jobs.trim(0, 0);
  assert.equal(await jobs.size(), 0);
});

testBoth('take and move wait for an element, and move is atomic', async (space) => {
  const [waiting, running] = [space.list<Job>('{q}waiting'), space.list<Job>('{q}running')];
  assert.equal(await waiting.take({ waitMs: 0 }), undefined);
  assert.equal(await waiting.move(running), undefined);
  const taken = waiting.take();
  const moved = waiting.move(running, { waitMs: 5000 });
  await delay(20);
  await waiting.pushMany([job(1), job(2)]);
  assert.deepEqual([await taken, await moved].map((each) => each?.id).sort(), [1, 2]);
  assert.deepEqual(await running.slice(), [await moved]);
  await waiting.pushMany([job(3), job(4)]);
  assert.deepEqual(await waiting.take({ from: 'end' }), job(4));
  assert.deepEqual(await waiting.move(running, { from: 'end', to: 'start' }), job(3));
  assert.deepEqual(await running.at(0), job(3));

  const ids: number[] = [];
  const end = new AbortController();
  await waiting.pushMany([job(5), job(6)]);
  for await (const { id } of waiting.takeAll({ signal: end.signal })) {
    ids.push(id);
    if (ids.length === 2) setTimeout(() => end.abort(), 20);
  }
  assert.deepEqual(ids, [5, 6]);
  const error = await failure(waiting.take({ signal: AbortSignal.timeout(20), waitMs: Infinity }));
  assert.deepEqual([error.code, error.outcome], ['aborted', 'fail']);
  assert.equal((await failure(waiting.take({ waitMs: Number.NaN }))).code, 'invalid');
});

testBoth('a hash is read and written field by field', async (space) => {
  interface Cart {
    readonly owner: string;
    readonly items: number;
    readonly note: { readonly text: string } | null;
  }
  const cart = space.hash<Cart>('cart');
  assert.deepEqual([await cart.getAll(), await cart.get('owner'), await cart.size()], [{}, undefined, 0]);
  await cart.set('owner', 'Ada');
  await cart.set({ items: 2, note: null });
  await cart.set({});
  assert.deepEqual(await cart.getAll(), { owner: 'Ada', items: 2, note: null });
  assert.deepEqual(await cart.getMany(['items', 'owner']), { items: 2, owner: 'Ada' });
  assert.deepEqual([await cart.increment('items'), await cart.increment('items', 0.5)], [3, 3.5]);
  assert.deepEqual([await cart.setIfAbsent('owner', 'Bo'), await cart.has('owner')], [false, true]);
  assert.deepEqual(await cart.fields(), ['items', 'note', 'owner']);
  assert.deepEqual([await cart.delete('note'), await cart.deleteMany(['note', 'items'])], [true, 1]);
  assert.equal((await failure(cart.increment('owner' as 'items'))).code, 'ERR');
  assert.equal(await cart.expire(60_000), true);
  await cart.clear();
  assert.deepEqual([await cart.expire(60_000), await space.get('cart')], [false, undefined]);
});

testBoth('sets and sorted sets store their members through the codec', async (space) => {
  const [tags, others] = [space.set<string>('tags'), space.set<string>('others')];
  assert.deepEqual(
    [await tags.add('a'), await tags.add('a'), await tags.addMany(['b', 'c'])],
    [true, false, 2],
  );
  await others.addMany(['b', 'd']);
  assert.deepEqual([await tags.has('b'), await tags.has('d'), await tags.size()], [true, false, 3]);
  assert.deepEqual((await tags.union([others])).sort(), ['a', 'b', 'c', 'd']);
  assert.deepEqual(await tags.intersection([others]), ['b']);
  assert.deepEqual((await tags.difference([others])).sort(), ['a', 'c']);
  assert.equal((await tags.random(2)).length, 2);
  assert.deepEqual([await tags.delete('a'), await tags.deleteMany(['a', 'b'])], [true, 1]);
  assert.deepEqual([await tags.pop(), await tags.pop(), await tags.values()], ['c', undefined, []]);

  const scores = space.sortedSet<string>('scores');
  await scores.setMany(['ann', 'bob', 'cid'].map((member, at) => ({ member, score: at + 0.5 })));
  await scores.set('dan', Infinity);
  assert.deepEqual(await scores.entries({ order: 'highest', offset: 1, limit: 2 }), [
    { member: 'cid', score: 2.5 },
    { member: 'bob', score: 1.5 },
  ]);
  assert.deepEqual(
    (await scores.entries({ min: 1, max: 2 })).map(({ member }) => member),
    ['bob'],
  );
  assert.deepEqual(
    [await scores.rank('cid'), await scores.rank('cid', 'highest'), await scores.rank('x')],
    [...[2, 1], undefined],
  );
  assert.deepEqual([await scores.score('dan'), await scores.score('x')], [Infinity, undefined]);
  assert.deepEqual(
    [await scores.increment('ann', 10), await scores.count(2, 20), await scores.size()],
    [10.5, 2, 4],
  );
  assert.deepEqual(await scores.pop(), { member: 'bob', score: 1.5 });
  assert.deepEqual(await scores.take({ order: 'highest' }), { member: 'dan', score: Infinity });
  assert.deepEqual([await scores.delete('ann'), await scores.deleteRange(0, 9)], [true, 1]);
  const next = scores.take();
  await scores.set('eve', 1);
  assert.deepEqual(await next, { member: 'eve', score: 1 });
});

testBoth(
  'follow returns every new stream entry, and a group shares the entries among its consumers',
  async (space) => {
    const orders = space.stream<{ readonly item: string; readonly count: number }>('orders');
    const first = await orders.add({ item: 'tea', count: 1 });
    await orders.add({ item: 'milk', count: 2 });
    assert.deepEqual((await orders.entries({ limit: 1 }))[0], {
      id: first,
      fields: { item: 'tea', count: 1 },
    });
    assert.deepEqual(
      (await orders.entries({ order: 'newest' })).map(({ fields }) => fields.count),
      [2, 1],
    );
    const followed: number[] = [];
    setTimeout(() => void orders.add({ item: 'rice', count: 3 }), 20);
    for await (const { fields } of orders.follow({ after: first })) {
      if (followed.push(fields.count) === 2) break;
    }
    assert.deepEqual(followed, [2, 3]);

    // Another consumer claims an unacknowledged entry after `claimAfterMs`.
    const group = orders.group('mail');
    const mailed: number[] = [];
    for await (const { fields } of group.consume('one', { claimAfterMs: 50 })) {
      if (mailed.push(fields.count) === 2) break;
    }
    assert.deepEqual([mailed, await group.pending()], [[1, 2], 1]);
    const end = new AbortController();
    for await (const { fields } of group.consume('two', { claimAfterMs: 50, signal: end.signal })) {
      if (mailed.push(fields.count) === 4) end.abort();
    }
    assert.deepEqual([mailed.slice(2).sort(), await group.pending()], [[2, 3], 0]);

    await orders.add({ item: 'salt', count: 4 }, { maxLength: 2 });
    assert.equal(await orders.size(), 2);
    assert.equal(await orders.deleteMany([first, (await orders.entries())[0]!.id]), 1);
    assert.equal((await failure(orders.add({} as never))).code, 'invalid');
  },
);

testBoth('bigints, binary values and unusual field names round-trip', async (space) => {
  const big = 2n ** 53n + 1n;
  const counts = space.hash<Record<string, bigint>>('counts', { codec: bigintCodec });
  assert.equal(await counts.increment('a', big), big);
  assert.equal(await counts.increment('a', 1n), big + 1n);
  assert.equal(await counts.get('a'), big + 1n);
  const list = space.list('bigs', { codec: bigintCodec });
  await list.push(-big);
  assert.deepEqual(await list.slice(), [-big]);

  const binary = new Uint8Array([0xff, 0, 0x0d, 0x0a]);
  const bytes = space.set('bytes', { codec: bytesCodec });
  await bytes.addMany([binary, new Uint8Array(0)]);
  assert.equal(await bytes.has(binary), true);
  assert.deepEqual((await bytes.values()).map(({ length }) => length).sort(), [0, 4]);
  const texts = space.hash<Record<string, string>>('texts', { codec: textCodec });
  await texts.set({ 'é\u0000 ': '두레', __proto: '', '': 'no name' });
  assert.deepEqual(await texts.getAll(), { 'é\u0000 ': '두레', __proto: '', '': 'no name' });
});

testBoth('ten thousand elements are pushed and read in one call', async (space) => {
  const jobs = Array.from({ length: 10_000 }, (_, id) => job(id));
  const list = space.list<Job>('many');
  assert.equal(await list.pushMany(jobs), jobs.length);
  assert.deepEqual(await list.slice(), jobs);
  assert.deepEqual(await space.get('many'), jobs);
});

testBoth(
  'a wrong type, a codec failure or an invalid option fails with an explanatory error',
  async (space) => {
    await space.put('value', [1, 2]);
    const wrong = await failure(space.list('value').push(3));
    assert.deepEqual([wrong.code, wrong.outcome, wrong.retryable], ['WRONGTYPE', 'fail', false]);
    assert.match(wrong.message, /:value` is not a list: it holds a plain value/);
    assert.equal((await failure(space.hash('value').getAll())).outcome, 'none');
    assert.equal((await failure(space.sortedSet('value').take())).code, 'WRONGTYPE');
    assert.deepEqual(await space.get('value'), [1, 2]);
    await space.list('a').push(1);
    assert.equal(await space.list('a').move(space.list('b')), 1);
    assert.equal((await failure(space.list('a').push(() => {}))).code, 'codec');
    await assert.rejects(
      async () => (space.set as (key: string, value: unknown) => void)('a', 'b'),
      /with `put`/,
    );

    // An element that was popped but cannot be decoded is included in the error.
    await space.list('a', { codec: textCodec }).push('plain');
    await space.sortedSet('z', { codec: textCodec }).set('plain', 1);
    for (const take of [space.list('a').take(), space.sortedSet('z').pop()]) {
      const lost = await failure(take);
      assert.deepEqual([lost.code, lost.outcome], ['codec', 'unknown']);
      assert.match(lost.message, /it was already removed, and its content is "plain"/);
    }
    await assert.rejects(async () => space.list('a', { ttlMs: 5 } as never), { code: 'invalid' });
    assert.equal((await failure(space.list('a').size({ deadlineMs: 0 }))).code, 'deadline-exceeded');
  },
);

test('get returns a collection in the form of the HTTP API, through the client and an embedded node', async () => {
  await withClientAndNode(async ({ spaces: { client }, ...both }) => {
    await client.hash('hash').set({ name: 'Ada', age: 36 });
    await client.hash('plain', { codec: textCodec }).set({ name: 'Ada', big: '9007199254740993' });
    await client.list('list').pushMany(['a', 1, null]);
    await client.set('set').addMany([[1]]);
    await client.sortedSet('scores').setMany([
      { member: 'b', score: 1 },
      { member: 'a', score: 2 },
    ]);
    const id = await client.stream('stream').add({ item: 'tea' });
    for (const api of ['client', 'node'] as const) {
      const space = both[api].space('client:');
      const expected = {
        hash: { name: 'Ada', age: 36 },
        plain: { name: 'Ada', big: 9007199254740993n },
        list: ['a', 1, null],
        set: [[1]],
        scores: [
          { member: 'b', score: 1 },
          { member: 'a', score: 2 },
        ],
        stream: [{ id, fields: { item: 'tea' } }],
      };
      for (const [key, value] of Object.entries(expected)) {
        assert.deepEqual(await space.get(key), value, `${key} through ${api}`);
        assert.deepEqual((await space.getVersions(key)).values, [value], `${key} through ${api}`);
      }
      const texts = both[api].space('client:', { codec: textCodec });
      assert.equal(await texts.get('plain'), '{"big":9007199254740993,"name":"Ada"}', api);
    }
  });
});

test('blocking calls of an embedded node work in another database, and end when the node closes', async () => {
  const node = await createNode({ nodeId: 'solo', memory: true, database: 3 });
  const jobs = node.list<Job>('jobs');
  const taken = jobs.take();
  await jobs.push(job(1));
  assert.deepEqual(await taken, job(1));
  // All keys of this database are in one slot.
  await jobs.push(job(2));
  assert.deepEqual(await jobs.move(node.list('done')), job(2));
  const last = failure(jobs.take({ waitMs: Infinity }));
  await node.close();
  assert.deepEqual([(await last).code, (await last).outcome], ['closed', 'fail']);
});

/** Siblings and the consistency of single requests through the client, on real processes. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { type Client, connect, type Space } from '../../client/index.ts';
import { TestCluster } from '../support/cluster.ts';
import { failure } from '../support/failure.ts';
import { until } from '../support/wait.ts';

const siblingsMax = 8;
/** Long enough that a busy machine does not fail the test. */
const deadlineMs = 60_000;
const policies = [
  { prefix: 'set:', policy: 'PA/EC SIBLINGS' },
  { prefix: 'one:', policy: 'PA/EC SIBLINGS SIBLINGS-READ=ERROR' },
  { prefix: 'turned:', policy: 'PA/EC' },
];

/** Merges sets: idempotent, so that a repeated write does no harm. */
const union = (sets: readonly string[][]): string[] => [...new Set(sets.flat())].sort();

describe('siblings through the client', () => {
  let cluster: TestCluster;
  let client: Client<unknown>;
  let other: Client<unknown>;
  let sets: Space<string[]>;
  let blind: Space<string[]>;

  before(async () => {
    const limits = ['--limits-siblings-max', String(siblingsMax)];
    cluster = await TestCluster.start({
      flags: ['--policies', JSON.stringify(policies), ...limits],
      hasLongTimeouts: true,
    });
    const nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);
    [client, other] = [
      await connect({ nodes, deadlineMs }),
      await connect({ nodes, deadlineMs, routing: 'any' }),
    ];
    sets = client.space<string[]>('set:', { merge: union, ttlMs: 3_600_000 });
    blind = other.space<string[]>('set:');
  });

  after(async () => {
    await Promise.all([client?.close(), other?.close()]);
    await cluster.close();
  });

  it('a write with a context replaces only the siblings that the context has seen', async () => {
    await blind.put('a', ['milk']);
    await blind.put('a', ['bread']);
    const { values, context } = await sets.getVersions('a');
    assert.deepEqual(values.map(([item]) => item).sort(), ['bread', 'milk']);
    await blind.put('a', ['tea']);
    await sets.put('a', ['bread', 'milk'], { context });
    const after = (await sets.getVersions('a')).values.map((set) => set.join('+')).sort();
    assert.deepEqual(after, ['bread+milk', 'tea']);
    await sets.delete('a', { context });
    assert.equal(
      (await sets.getVersions('a')).values.length,
      2,
      'a delete removes only the siblings that its context has seen, which are already gone',
    );
    await sets.delete('a', { context: (await sets.getVersions('a')).context });
    assert.deepEqual((await sets.getVersions('a')).values, []);
    assert.equal((await failure(sets.put('a', [], { context: Uint8Array.of(1, 2, 3) }))).outcome, 'fail');
  });

  it('a resolver merges the siblings, and the result is written back', async () => {
    for (const item of ['c', 'a', 'b']) await blind.put('m', [item]);
    const before = client.metrics().mergesWritten;
    assert.deepEqual(await sets.get('m'), ['a', 'b', 'c']);
    assert.equal(client.metrics().mergesWritten, before + 1);
    assert.deepEqual((await blind.getVersions('m')).values, [['a', 'b', 'c']]);
    assert.deepEqual(await sets.get('m'), ['a', 'b', 'c']);
    assert.equal(client.metrics().mergesWritten, before + 1, 'one value needs no merge');
    // The merged value gets the TTL of the space.
    const redis = new Redis({ host: '127.0.0.1', port: cluster.respPort(0) });
    const ttlMs = await redis.pttl('set:m');
    redis.disconnect();
    assert.ok(ttlMs > 3_000_000 && ttlMs <= 3_600_000, `${ttlMs} ms left`);
  });

  it('without a resolver, the policy decides whether a get returns the newest sibling or an error', async () => {
    for (const prefix of ['set:', 'one:']) {
      const space = other.space<string>(prefix);
      await space.put('two', 'earlier');
      await space.put('two', 'later');
      if (prefix === 'set:') assert.equal(await space.get('two'), 'later');
      else {
        const error = await failure(space.get('two'));
        assert.deepEqual([error.code, error.outcome, error.retryable], ['SIBLINGS', 'none', false]);
      }
    }
  });

  it('a write beyond the sibling limit is rejected, and succeeds after a merge', async () => {
    for (let i = 0; i < siblingsMax; i++) await blind.put('full', [`i${i}`]);
    const error = await failure(blind.put('full', ['more']));
    assert.deepEqual([error.code, error.outcome, error.retryable], ['SIBLINGS', 'fail', false]);
    assert.match(error.message, /8 siblings and the limit is 8/);
    assert.equal((await sets.get('full'))!.length, siblingsMax);
    await blind.put('full', ['more']);
    assert.deepEqual((await sets.get('full'))!.includes('more'), true);
  });

  it('concurrent updates are all kept', async () => {
    const items = ['a', 'b', 'c', 'd', 'e', 'f'];
    await Promise.all(
      items.map((item, i) =>
        (i % 2 === 0 ? client : other)
          .space<string[]>('set:', { merge: union })
          .update('at-once', (set = []) => [...set, item]),
      ),
    );
    assert.deepEqual(await sets.get('at-once'), items);
  });

  it('a resolver that throws fails the get, and the siblings remain', async () => {
    await blind.put('bad', ['a']);
    await blind.put('bad', ['b']);
    const merge = (): string[] => {
      throw new RangeError('no idea');
    };
    const error = await failure(sets.get('bad', { merge }));
    assert.deepEqual([error.code, error.outcome], ['merge', 'none']);
    assert.ok(error.cause instanceof RangeError);
    const [line] = await sets.batch([{ get: 'bad' }]);
    assert.deepEqual(line, { ok: true, value: ['a', 'b'] });
  });

  it('a request overrides only the parts of the policy that its consistency names', async () => {
    const plain = client.space<string>('plain:');
    const withSiblings = other.space<string>('plain:', {
      consistency: { preset: 'PA/EC', conflicts: 'siblings' },
    });
    await withSiblings.put('k', 'a');
    await withSiblings.put('k', 'b');
    assert.equal((await plain.getVersions('k')).values.length, 2);
    await plain.put('k', 'c');
    assert.deepEqual((await plain.getVersions('k')).values, ['c'], "the policy's last-write-wins applies");
    // Conversely, these requests override the quorums, and keep the policy's siblings.
    await blind.put('w', ['a'], { consistency: { r: 1, w: 3 } });
    await blind.put('w', ['b'], { consistency: 'PC/EC' });
    assert.equal((await blind.getVersions('w', { consistency: 'PA/EL' })).values.length, 2);
    await blind.delete('w', { consistency: 'PC/EC' });
    await until(async () => (await blind.getVersions('w')).values.length === 0, 'deleted');

    const error = await failure(plain.put('k', 'd', { consistency: { r: 2, w: 4 } }));
    assert.deepEqual([error.code, error.outcome, error.retryable], ['ERR', 'fail', false]);
    assert.match(error.message, /W=4 is impossible with N=3/);
    assert.equal(await plain.get('k', { consistency: 'PC/EC' }), 'c');
  });

  it('the near cache stops serving a key whose policy becomes strict at run time', async () => {
    const nodes = [`127.0.0.1:${cluster.respPort(2)}`];
    const nearCache = { entriesMax: 100, bytesMax: 100_000, ttlMs: 60_000 };
    const near = await connect({ nodes, deadlineMs, nearCache, topologyRefreshMs: 100 });
    const redis = new Redis({ host: '127.0.0.1', port: cluster.respPort(0) });
    const hits = async (): Promise<number> => {
      const before = near.metrics().nearHits;
      for (let i = 0; i < 3; i++) await near.get('turned:k');
      return near.metrics().nearHits - before;
    };
    try {
      await near.put('turned:k', 1);
      // The invalidations for this write may still be arriving.
      await until(async () => (await hits()) > 0, 'the near cache serves the key');
      await redis.call('DURE.POLICY', 'SET', 'turned:', 'PC/EC');
      await until(async () => (await hits()) === 0, 'the near cache no longer serves the strict key');
      await redis.call('DURE.POLICY', 'UNSET', 'turned:');
      await until(async () => (await hits()) > 0, 'the near cache serves the key again');
    } finally {
      redis.disconnect();
      await near.close();
    }
  });

  it('a batch writes and reads 3,000 keys, and a scan finds them all', async () => {
    const numbers = client.space<number>('n:');
    const count = 3000;
    const lines = Array.from({ length: count }, (_, i) => ({ put: `k${i}`, value: i }));
    const written = await numbers.batch(lines);
    assert.deepEqual(
      written.filter(({ ok }) => !ok),
      [],
    );
    const read = await numbers.batch(lines.map(({ put }) => ({ get: put })));
    assert.deepEqual(
      read.map((line) => line.ok && line.value),
      lines.map(({ value }) => value),
    );
    const scanned = new Set<string>();
    for await (const key of other.space('n:').scan({ count: 200 })) scanned.add(key);
    assert.equal(scanned.size, count);
  });
});

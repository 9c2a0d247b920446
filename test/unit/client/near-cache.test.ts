/** The near cache respects its TTL and its bounds, and stores no read that overlapped a write. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '../../../client/index.ts';
import { NearCache } from '../../../client/near-cache.ts';
import { Prng } from '../../../src/base/prng.ts';
import { ErrorReply } from '../../../src/resp/value.ts';
import { ScriptedCluster } from '../../support/scripted-cluster.ts';
import { delay, until } from '../../support/wait.ts';

const bytes = (length: number): Uint8Array => new Uint8Array(length).fill(7);

test('under random operations, no hit is older than the TTL and the bounds hold', () => {
  const random = new Prng(7);
  const below = (count: number): number => random.u32() % count;
  let now = 0;
  const cache = new NearCache({ entriesMax: 8, bytesMax: 1500, ttlMs: 100 }, () => now);
  /** The time at which the read of each numbered value began. */
  const requestedAt: number[] = [];
  const inFlight: { read: ReturnType<NearCache['begin']>; value: Uint8Array }[] = [];
  let hits = 0;
  for (let step = 0; step < 20_000; step++) {
    const key = `k${below(12)}`;
    const choice = below(10);
    if (choice < 4) {
      const hit = cache.get(key);
      if (hit === undefined || hit === null) continue;
      hits += 1;
      const number = new DataView(hit.buffer, hit.byteOffset).getUint32(0);
      assert.ok(now - requestedAt[number]! < 100, 'no value is served after its TTL');
    } else if (choice < 6) {
      const value = bytes(4 + below(300));
      new DataView(value.buffer).setUint32(0, requestedAt.push(now) - 1);
      inFlight.push({ read: cache.begin(key), value });
    } else if (choice < 8 && inFlight.length > 0) {
      const [{ read, value }] = inFlight.splice(below(inFlight.length), 1) as [(typeof inFlight)[0]];
      cache.finish(read, value);
    } else if (choice === 8) {
      cache.invalidate(key);
      assert.equal(cache.get(key), undefined);
    } else now += below(40);
    assert.ok(cache.entries <= 8 && cache.bytes <= 1500 && cache.bytes >= 0);
  }
  assert.ok(hits > 500, `the test saw ${hits} hits`);
});

test('a read that overlaps a write is not cached, and the least recently used entry is evicted first', () => {
  const cache = new NearCache({ entriesMax: 2, bytesMax: 10_000, ttlMs: 100 }, () => 0);
  const overlapped = cache.begin('a');
  cache.invalidate('a');
  cache.finish(overlapped, bytes(1));
  assert.equal(cache.get('a'), undefined);
  for (const key of ['a', 'b']) cache.finish(cache.begin(key), bytes(1));
  cache.get('a');
  cache.finish(cache.begin('c'), null);
  assert.equal(cache.get('b'), undefined);
  assert.equal(cache.get('c'), null);
  assert.ok(cache.get('a'));
});

test('a client serves hits, shares concurrent gets of a key, sees its own writes and expires entries', async () => {
  const nodes = await ScriptedCluster.start(1, 'PA/EC');
  nodes.script = (args) => (args[0] === 'GET' ? { afterMs: 20 } : 'default');
  const near = { entriesMax: 100, bytesMax: 100_000, ttlMs: 150 };
  const client = await connect<number>({ nodes: nodes.addresses, nearCache: near });
  const other = await connect<number>({ nodes: nodes.addresses });
  try {
    await client.put('a', 1);
    assert.deepEqual(await Promise.all([1, 2, 3].map(() => client.get('a'))), [1, 1, 1]);
    assert.equal(nodes.count('GET'), 1);
    await other.put('a', 2);
    assert.equal(await client.get('a'), 1, 'stale, as documented');
    assert.equal(await client.get('a', { fresh: true }), 2);
    await delay(160);
    assert.equal(await client.get('a'), 2, 'no value is served after its TTL');
    const during = client.get('b');
    await client.put('b', 3);
    await during;
    assert.equal(await client.get('b'), 3, 'the client reads its own write');
    // The first get times out. The get that shares its request still succeeds.
    const timingOut = client.get('c', { deadlineMs: 5 });
    const sharing = client.get('c');
    await assert.rejects(timingOut, { code: 'deadline-exceeded' });
    assert.equal(await sharing, undefined);
    const { nearHits, nearShared } = client.metrics();
    assert.ok(nearHits >= 1 && nearShared >= 3, `${nearHits} ${nearShared}`);
  } finally {
    await Promise.all([client.close(), other.close()]);
    await nodes.close();
  }
});

test('every kind of write invalidates its key, whether it succeeds or fails', async () => {
  const nodes = await ScriptedCluster.start(1, 'PA/EC');
  const near = { entriesMax: 100, bytesMax: 100_000, ttlMs: 60_000 };
  const client = await connect<number>({ nodes: nodes.addresses, nearCache: near });
  try {
    let writes: 'late' | 'refused' = 'late';
    nodes.script = (args) => {
      if (!['SET', 'DEL', 'DURE.SET'].includes(args[0]!)) return 'default';
      return writes === 'late' ? { afterMs: 30 } : new ErrorReply('OOM', 'full');
    };
    const getCount = (): number => nodes.count('GET');
    const isCached = async (): Promise<boolean> => {
      const before = getCount();
      await client.get('a');
      return getCount() === before;
    };
    await client.get('a');
    assert.ok(await isCached());
    for (const write of [
      () => client.put('a', 1),
      () => client.delete('a'),
      () => client.update('a', (value = 0) => value + 1),
      () => client.batch([{ put: 'a', value: 4 }]),
    ]) {
      for (writes of ['late', 'refused'] as const) {
        await client.get('a');
        const before = getCount();
        const writing = write().catch(() => {});
        // `update` reads before it writes.
        if (writes === 'late')
          await until(() => client.metrics().nearEntries === 0, 'the entry is invalidated');
        const during = client.get('a');
        await Promise.all([writing, during]);
        await client.get('a');
        assert.ok(getCount() > before, 'the key is read from the node again');
        assert.ok(await isCached());
      }
    }
  } finally {
    await client.close();
    await nodes.close();
  }
});

test('a get with strict consistency, which is the default, bypasses the near cache', async () => {
  const nodes = await ScriptedCluster.start(1);
  const near = { entriesMax: 100, bytesMax: 100_000, ttlMs: 60_000 };
  const client = await connect<number>({ nodes: nodes.addresses, nearCache: near });
  try {
    const strict = client.space<number>('', { consistency: 'PC/EC' });
    const sloppy = client.space<number>('', { consistency: 'PA/EL' });
    for (const space of [sloppy, sloppy, client, strict]) await space.get('a');
    await client.get('a', { consistency: 'PA/EC' });
    const getCount = nodes.nodes[0]!.received.filter((args) => args.includes('GET'));
    assert.equal(getCount.length, 1 + 2 + 1);
    assert.equal(client.metrics().nearHits, 1);
  } finally {
    await client.close();
    await nodes.close();
  }
});

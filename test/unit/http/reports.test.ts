/** The sampling behind `GET /v1/top` and `GET /v1/usage`: what it counts, how exact it is, and what it costs. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { MemoryStorage } from '../../../src/adapters/storage/memory-storage.ts';
import { Prng } from '../../../src/base/prng.ts';
import { AccessSample } from '../../../src/commands/monitoring/access-sample.ts';
import type { AskMember } from '../../../src/http/reports/members.ts';
import type { ReportQuery, UsageResponse } from '../../../src/http/reports/schemas.ts';
import { evenlyShuffled, segmentsOf } from '../../../src/http/reports/segments.ts';
import { Selection } from '../../../src/http/reports/selection.ts';
import { StorageSampler, type UsagePart } from '../../../src/http/reports/storage-sampler.ts';
import { mergedNames, mergedTotal, Tally } from '../../../src/http/reports/tally.ts';
import { clusterTop, topPartOf } from '../../../src/http/reports/top.ts';
import { clusterUsage, samplePartitions } from '../../../src/http/reports/usage.ts';
import { databaseOf, databasePrefix } from '../../../src/ring/databases.ts';
import { idempotencyRecordKeyOf } from '../../../src/ring/internal-keys.ts';
import { SLOT_COUNT } from '../../../src/ring/slots.ts';
import { rowKeyOf, slotStart } from '../../../src/rows/key.ts';
import { encodeRow, KIND_STRING, KIND_TOMBSTONE, rowTime } from '../../../src/rows/row.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { withHttpApi } from '../../support/http-api.ts';
import { virtualEnvironment } from '../../support/report-environment.ts';

const { signal } = new AbortController();
const everything = new Selection({}, () => true);
const wall = 1_000_000;
const stampAt = (time: number) => ({ time, logical: 0, actor: 1, counter: 1 });
/** Database 5 has been flushed. */
const sampledNode = {
  id: 'n1',
  wall: () => wall,
  isFlushed: (rowKey: string, row: Uint8Array) => databaseOf(rowKey, 2) === 5 && rowTime(row) <= wall,
};

class Rows extends MemoryStorage {
  onRead: (rows: number) => void = () => {};

  constructor() {
    super({ random: new Prng(1) });
  }

  /** Returns the bytes of the row. */
  set(key: string, bytes = 10, kind = KIND_STRING, expireAt = 0): number {
    const rowKey = rowKeyOf(key);
    const row = encodeRow(rowKey, { kind, value: new Uint8Array(bytes), expireAt }, stampAt(wall - 10));
    this.put(rowKey, row);
    return rowKey.length + row.length;
  }

  override range(...[query, done]: Parameters<MemoryStorage['range']>): void {
    super.range(query, (error, entries) => {
      this.onRead(entries.length);
      done(error, entries);
    });
  }
}

/** Asks members that all have the same rows, except for those that fail. */
function usageOf(
  rows: Rows,
  query: ReportQuery = {},
  node = new FakeNode(5),
  failing: readonly string[] = [],
) {
  const selection = new Selection(query, (key) => !key.startsWith('secret'));
  const ask: AskMember<UsagePart> = async ({ id }, asked) => {
    assert.ok(!node.dead.has(id));
    if (failing.includes(id)) return { node: id, problem: 'it fails' };
    const member = { ...sampledNode, id, topology: node.topology, isReadyFor: () => true };
    const sampler = new StorageSampler(member, rows, virtualEnvironment());
    return samplePartitions(member, sampler, selection, { ...asked, node: id }, signal);
  };
  return clusterUsage(node, query, selection, ask);
}

function keysByPrefix({ prefixes }: Pick<UsageResponse, 'prefixes'>): Record<string, number> {
  return Object.fromEntries(
    prefixes.map((each) => [`${each.db} ${each.prefix ?? each.prefixBase64}`, each.keys]),
  );
}

describe('usage', () => {
  const small = new Rows();
  let userBytes = 0;
  for (let i = 0; i < 2000; i++) userBytes += small.set(`user:${i % 2 === 0 ? 'eu' : 'us'}:${i}`, i % 50);
  for (const key of ['plain', 'a/b', '\xfe\x00:x', `${databasePrefix(3)}user:1`, 'secret:1']) small.set(key);
  small.set('deleted:1', 0, KIND_TOMBSTONE);
  small.set('expired:1', 10, KIND_STRING, wall - 1);
  small.set(`${databasePrefix(5)}flushed:1`);
  small.set(idempotencyRecordKeyOf('plain', 'id:1'));

  test('counts each live key that the user may read once, with five members and three replicas', async () => {
    const report = await usageOf(small);
    assert.deepEqual(keysByPrefix(report), {
      '0 user:': 2000,
      '0 ': 1,
      '0 a/': 1,
      '0 /gA6': 1,
      '3 user:': 1,
    });
    const first = { db: 0, prefix: 'user:', keys: 2000, keysMargin: 0, bytes: userBytes, bytesMargin: 0 };
    assert.deepEqual(report.prefixes[0], first);
    assert.deepEqual([report.total.keys, report.sampledShare, report.nodes.length], [2004, 1, 5]);
  });

  test('groups by prefix, depth, separators and database', async () => {
    const regions = { '0 user:eu:': 1000, '0 user:us:': 1000 };
    assert.deepEqual(keysByPrefix(await usageOf(small, { prefix: 'user:' })), { ...regions, '3 user:': 1 });
    assert.deepEqual(keysByPrefix(await usageOf(small, { prefix: 'u', depth: 2, db: 0 })), regions);
    assert.deepEqual(keysByPrefix(await usageOf(small, { db: 3, separators: 's' })), { '3 us': 1 });
    assert.deepEqual(keysByPrefix(await usageOf(small, { prefixBase64: '/g==' })), { '0 /gA6': 1 });
    const limited = await usageOf(small, { limit: 1 });
    assert.deepEqual([limited.prefixes.length, limited.hasMore, limited.total.keys], [1, true, 2004]);
  });

  test('reads other replicas for members that are down or fail, and reports the partitions that have none', async () => {
    const node = new FakeNode(5);
    node.dead.add('n2');
    const whole = await usageOf(small, {}, node, ['n3']);
    assert.deepEqual([whole.total.keys, whole.partitionsMissing], [2004, 0]);
    assert.deepEqual(
      whole.missing.map((each) => each.node),
      ['n2', 'n3'],
    );
    const partial = await usageOf(small, {}, node, ['n2', 'n3', 'n4', 'n5']);
    assert.equal(partial.partitionsMissing, 1024 - node.table.replicaCounts()[0]!);
    assert.ok(partial.total.keys < 2004);
  });

  test('does not claim to know the number of collections of which it has only seen parts', async () => {
    const tally = new Tally();
    tally.add(0, '\x00large:', 0, 4096);
    const prefixes = tally.summary({ scale: 10, varianceOf: () => 1 });
    const part = { node: 'n1', prefixes, segments: 100, segmentsRead: 10 };
    const { total } = await clusterUsage(new FakeNode(1), {}, everything, async () => part);
    assert.deepEqual([total.keys, total.keysMargin], [1, 30]);
  });

  test('a member refuses partitions that it does not hold, or rebuilds', async () => {
    const { topology } = new FakeNode(5);
    const sampler = new StorageSampler(sampledNode, small, virtualEnvironment());
    const sample = (byte: number, isReady: boolean, of = topology) => {
      const partitions = Buffer.alloc(128, byte).toString('base64url');
      const member = { id: 'n1', topology: of, isReadyFor: () => isReady };
      return samplePartitions(member, sampler, everything, { node: 'n1', partitions }, signal);
    };
    await assert.rejects(sample(0xff, true), /have moved/);
    await assert.rejects(sample(0xff, false, new FakeNode(3).topology), /rebuild/);
  });

  test('estimates within its margins, also of a database in one slot, and takes a tenth of the time', async () => {
    const rows = new Rows();
    const random = new Prng(3);
    const truth = new Map<string, number>();
    for (const [db, prefix, count] of [
      [0, 'user:', 60_000],
      [0, '{queue}:', 20_000],
      [3, 'a:', 30_000],
      [3, 'z:', 10_000],
    ] as const) {
      let bytes = 0;
      for (let i = 0; i < count; i++)
        bytes += rows.set(`${databasePrefix(db)}${prefix}${i}`, random.below(100));
      truth.set(String.fromCharCode(db) + prefix, bytes);
    }
    let outside = 0;
    const runs = 10;
    for (let seed = 1; seed <= runs; seed++) {
      const environment = virtualEnvironment(seed);
      let workedMs = 0;
      rows.onRead = (count) => {
        workedMs += 0.01 * count;
        environment.time += 0.01 * count;
      };
      const sampling = {
        slots: [[0, SLOT_COUNT] as const],
        slotsStored: SLOT_COUNT,
        selection: everything,
        signal,
      };
      const part = await new StorageSampler(sampledNode, rows, environment).sample({
        ...sampling,
        milliseconds: 2000,
      });
      assert.ok(environment.time < 2100 && workedMs < 0.101 * environment.time, `${workedMs} ms of work`);
      assert.ok(part.segmentsRead < part.segments / 4);
      const estimates = mergedNames([part.prefixes]);
      assert.equal(estimates.length, truth.size);
      for (const { name, values, margins } of estimates) {
        assert.ok(margins[1] > 0 && margins[1] < 0.65 * values[1], `${name}: ${values[1]} ± ${margins[1]}`);
        if (Math.abs(values[1] - truth.get(name)!) > margins[1]) outside++;
      }
    }
    assert.ok(outside <= 0.05 * runs * truth.size, `${outside} estimates are outside their margins`);
  });

  test('refuses a ninth sampling, and stops one whose caller has left', async () => {
    const sampler = new StorageSampler(sampledNode, small, virtualEnvironment());
    const left = new AbortController();
    const slots = [[0, SLOT_COUNT] as const];
    const sample = (until: AbortSignal) =>
      sampler.sample({
        slots,
        slotsStored: SLOT_COUNT,
        selection: everything,
        milliseconds: 1000,
        signal: until,
      });
    const all = Promise.allSettled(Array.from({ length: 9 }, () => sample(left.signal)));
    left.abort();
    const codes = (await all).map((each) => (each.status === 'rejected' ? each.reason.code : 'done'));
    assert.deepEqual(codes, [...new Array(8).fill('deadline-exceeded'), 'overloaded']);
    assert.equal(mergedTotal([(await sample(signal)).prefixes]).values[0], 2005);
  });

  test('segments cover their slots exactly, and are each visited once', () => {
    const crowded = ['d', 'a', 'c', 'c', 'b', 'e'].map((key) => slotStart(5) + key);
    const others = Array.from({ length: 200 }, (_, at) => `${slotStart(100 + at)}k`);
    const cuts = [4, 5, crowded[2]!, crowded[0]!, crowded[5]!, 6, 7].map((at) =>
      typeof at === 'number' ? slotStart(at) : at,
    );
    assert.deepEqual(
      segmentsOf([[4, 7]], [...crowded, ...others]),
      cuts.slice(1).map((to, at) => [cuts[at], to]),
    );
    for (let length = 0; length < 100; length++) {
      const items = Array.from({ length }, (_, at) => at);
      assert.deepEqual(
        evenlyShuffled(items, 0.7).sort((a, b) => a - b),
        items,
      );
    }
  });
});

test('a tally of very many names keeps the large ones, and its margins cover what it has dropped', () => {
  const tally = new Tally();
  tally.add(0, 'large', 1, 1000);
  tally.add(0, 'late', 1, 1);
  for (let i = 0; i < 50_000; i++) tally.add(0, `small${i}`, 1, 2);
  tally.add(0, 'late', 1, 500);
  const summary = tally.summary({ scale: 1, varianceOf: () => 0 });
  assert.equal(summary.shares.length, 1000);
  assert.deepEqual(mergedTotal([summary]), { values: [50_003, 101_501], margins: [0, 0] });
  const [large, late] = mergedNames([summary]);
  assert.deepEqual(large, { name: 'large', values: [1, 1000], margins: [0, 0] });
  assert.deepEqual([late!.name, late!.values], ['late', [1, 500]]);
  assert.ok(late!.margins[0] >= 1 && late!.margins[1] >= 1);
});

describe('top', () => {
  test('adds up the members, finds a hot prefix without a hot key, and lists no key by chance', async () => {
    const random = new Prng(5);
    const report = await clusterTop(new FakeNode(3), {}, everything, async ({ id }) => {
      if (id === 'n3') return { node: id, problem: 'it fails' };
      const sample = new AccessSample(0, random);
      for (let i = 0; i < 200_000; i++) {
        if (i % 10 === 0) sample.record('hot:1', false);
        else sample.record(`${databasePrefix(2)}session:${id}${i}`, true);
      }
      return topPartOf(id, sample, everything, 2);
    });
    assert.deepEqual(report.missing, [{ node: 'n3', problem: 'it fails' }]);
    assert.deepEqual(
      report.keys.map(({ key }) => key),
      ['hot:1'],
    );
    const { reads, readsMargin } = report.keys[0]!;
    assert.ok(Math.abs(reads - 20_000) <= readsMargin && readsMargin < 1500, `${reads} ± ${readsMargin}`);
    const { db, prefix, writes, writesMargin } = report.prefixes[0]!;
    assert.deepEqual([db, prefix, report.sampledShare], [2, 'session:', 1 / 32]);
    assert.ok(
      Math.abs(writes - 180_000) <= writesMargin && writesMargin < 4000,
      `${writes} ± ${writesMargin}`,
    );
  });
});

describe('the routes of the reports', () => {
  test('reject invalid parameters, and a request that is meant for another member', () =>
    withHttpApi(async ({ ask }) => {
      const queries = [
        'seconds=0',
        'seconds=26',
        'db=16',
        'separators=%C3%A9',
        'prefixBase64=*',
        'prefix=a&prefix=b',
      ];
      for (const path of ['/v1/top', '/v1/usage']) {
        for (const query of queries) assert.equal((await ask(`${path}?${query}`)).status, 400, query);
        assert.match(await (await ask(`${path}/member?node=n9`)).text(), /a different node answers/);
      }
      assert.equal((await ask('/v1/usage/member?node=n1&partitions=AA')).status, 400);
    }));

  test('need the permission to list keys, and without the data API an administrator', async () => {
    for (const api of [true, false]) {
      await withHttpApi(
        async ({ ask, client }) => {
          client.ask('ACL SETUSER blind on >s3cret ~* +get');
          for (const path of ['/v1/top', '/v1/usage', '/v1/top/member?node=n1']) {
            const statusFor = async (user: string): Promise<number> =>
              (await ask(path, { headers: { authorization: `Basic ${btoa(`${user}:s3cret`)}` } })).status;
            const statuses = [
              await statusFor('blind'),
              await statusFor('application'),
              (await ask(path)).status,
            ];
            assert.deepEqual(statuses, [403, api ? 200 : 403, 200], path);
          }
        },
        { api },
      );
    }
  });
});

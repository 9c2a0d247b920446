import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ByteString } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { Activity } from '../../../src/commands/monitoring/activity.ts';
import { Statistics } from '../../../src/commands/monitoring/statistics.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

const key = (name: string): ByteString => name as ByteString;

describe('client activity', () => {
  test('finds the hottest keys among thousands, and estimates their rates', () => {
    const activity = new Activity(0);
    const random = new Prng(7);
    activity.refresh(0, 50_000);
    // 50,000 requests per second for four seconds: a tenth read one key, and a twentieth write another.
    for (let i = 0; i < 200_000; i++) {
      if (random.chance(0.1)) activity.recordKey(key('hot'), false);
      else if (random.chance(0.05)) activity.recordKey(key('written'), true);
      else activity.recordKey(key(`cold:${random.below(20_000)}`), false);
    }
    const [first, second] = activity.hotKeys(4000);
    assert.equal(first?.key, 'hot');
    assert.ok(
      first.reads > 4000 && first.reads < 6000,
      `${first.reads} reads per second, expected about 5000`,
    );
    assert.equal(second?.key, 'written');
    assert.equal(second.reads, 0);
  });

  test('counts every key under light load, and drops it after two windows', () => {
    const activity = new Activity(0);
    for (let i = 0; i < 30; i++) activity.recordKey(key(i % 3 === 0 ? 'a' : 'b'), false);
    assert.deepEqual(activity.hotKeys(10_000), [
      { key: 'b', reads: 2, writes: 0 },
      { key: 'a', reads: 1, writes: 0 },
    ]);
    activity.refresh(10_000, 3);
    assert.equal(activity.hotKeys(20_000).length, 2);
    activity.refresh(20_000, 3);
    assert.deepEqual(activity.hotKeys(20_000), []);
  });

  test('keeps a bounded sample of many accesses and of long keys, and still estimates their number', () => {
    for (const [length, count, entriesMax] of [
      [10, 1_000_000, 8192],
      [4096, 100_000, 256],
    ] as const) {
      const sample = new Activity(0).openSample(0);
      const name = key('k'.repeat(length));
      for (let i = 0; i < count; i++) sample.record(name, false);
      assert.ok(sample.accesses.length <= entriesMax);
      const error = Math.abs(sample.accesses.length * sample.weight - count);
      assert.ok(error < 3 * Math.sqrt(count * sample.weight), `${error} of ${count}`);
    }
  });

  test('goes on while a sample is open, which receives only the accesses of its time', () => {
    const statistics = new Statistics(3);
    const activity = statistics.watch(0);
    activity.recordKey(key('before'), false);
    const sample = activity.openSample(0);
    statistics.sampleRate(20_000);
    statistics.activity?.recordKey(key('during'), true);
    activity.closeSample(sample);
    activity.recordKey(key('after'), false);
    assert.deepEqual(sample.accesses, [{ key: 'during', isWrite: true }]);
    statistics.sampleRate(21_000);
    assert.equal(statistics.activity, undefined);
  });

  test('tells reads from writes for each key, also in transactions and scripts, and leaves out channels', () => {
    const { dispatcher, client } = fakeServer(new FakeNode());
    const sample = dispatcher.statistics.watch(0).openSample(0);
    const commands = [
      'set a 1',
      'get a',
      'sunionstore to from',
      'spublish channel hello',
      'multi',
      'incr n',
      'exec',
    ];
    for (const command of commands) client.ask(command);
    client.askArgs(['eval', 'return 1', '1', 'scripted']);
    client.askArgs(['eval_ro', 'return 1', '1', 'scripted']);
    assert.deepEqual(
      sample.accesses.map((access) => `${access.isWrite ? 'write' : 'read'} ${access.key}`),
      ['write a', 'read a', 'write to', 'read from', 'write n', 'write scripted', 'read scripted'],
    );
  });

  test('reports the latency of the last complete window', () => {
    const activity = new Activity(0);
    for (let i = 0; i < 98; i++) activity.recordLatency(4, 1);
    for (let i = 0; i < 2; i++) activity.recordLatency(4, 100);
    activity.refresh(1000, 0);
    assert.equal(activity.latencyOf(4), undefined);
    activity.refresh(2000, 0);
    const { p50Ms, p99Ms } = activity.latencyOf(4)!;
    assert.ok(p50Ms >= 1 && p50Ms < 1.2, `${p50Ms}`);
    assert.ok(p99Ms >= 99 && p99Ms <= 100, `${p99Ms}`);
    activity.refresh(4000, 0);
    assert.equal(activity.latencyOf(4), undefined);
  });

  test('stops recording when the statistics have not been requested for a while', () => {
    const statistics = new Statistics(3);
    assert.equal(statistics.activity, undefined);
    const activity = statistics.watch(50_000);
    statistics.sampleRate(59_000);
    assert.equal(statistics.activity, activity);
    assert.equal(statistics.watch(59_500), activity);
    statistics.sampleRate(70_000);
    assert.equal(statistics.activity, undefined);
  });
});

/** The failover benchmark draws its keys as YCSB does, and reports what a failover costs. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Redis } from 'ioredis';
import { outcomeOf, type Sample } from '../../../bench/failover/outcome.ts';
import { Records } from '../../../bench/failover/workload.ts';
import { Zipf } from '../../../bench/support/zipf.ts';

test('ranks follow a Zipf distribution with the exponent 0.99', () => {
  const zipf = new Zipf(1000);
  const counts = new Array(1000).fill(0);
  for (let i = 0; i < 1_000_000; i++) counts[zipf.rankOf(i / 1_000_000)]++;
  for (const rank of [1, 9, 99, 999])
    assert.ok(Math.abs((counts[rank] / counts[0]) * (rank + 1) ** 0.99 - 1) < 0.01, `rank ${rank}`);
});

test('an update that WAIT does not confirm has failed, and is no write', async () => {
  let updates = 0;
  const connection = {
    hset: async () => 0,
    wait: async () => (++updates > 10 ? 0 : 1),
  } as unknown as Redis;
  const load = { updateShare: 1, rate: 1000, seconds: 0.1 };
  const samples = await new Records({ connections: [connection], waitReplicas: 1 }, 10).run(load);
  const outcome = outcomeOf([samples], 100);
  assert.deepEqual([outcome.requests, outcome.failed], [100, 90]);
  assert.equal(outcome.firstFailure, 'WAIT found too few replicas');
});

test('acknowledged updates that a server drops are counted as lost, and overwritten ones are not', async () => {
  const fields = new Map<string, string>();
  let isDropping = false;
  const connection = {
    hset: async (key: string, field: string, value: string) => isDropping || fields.set(key + field, value),
    hget: async (key: string, field: string) => fields.get(key + field) ?? null,
  } as unknown as Redis;
  const records = new Records({ connections: [connection], waitReplicas: 0 }, 3);
  const load = { updateShare: 1, rate: 1000, seconds: 0.05 };
  await records.run(load);
  assert.equal(await records.countLostWrites(), 0);
  isDropping = true;
  await records.run(load);
  assert.equal(await records.countLostWrites(), 50);
});

test('the writes of one node do not hide the pause of another, and latency afterwards omits the pause', () => {
  /** An update every 100 ms for 10 s. Those of the outage end with it, or fail if it never ends. */
  const node = (outageFrom: number, outageTo: number): Sample[] =>
    Array.from({ length: 100 }, (_, at) => {
      const dueAt = 100 * at;
      const isHit = outageFrom < dueAt && dueAt < outageTo;
      const failure = isHit && outageTo > 10_000 ? 'timeout' : undefined;
      return { connection: 0, isUpdate: true, dueAt, endedAt: 1 + (isHit ? outageTo : dueAt), failure };
    });
  assert.equal(outcomeOf([node(0, 0)], 10_000).writeGapMs, 1);
  const paused = outcomeOf([node(0, 0), node(2000, 3500)], 10_000);
  assert.deepEqual([paused.writeGapMs, paused.endsInGap, paused.failed], [1401, false, 0]);
  assert.ok(paused.latency.maxUs > 1_000_000 && paused.afterwards!.maxUs < 2000);
  const down = outcomeOf([node(2000, 20_000)], 10_000);
  assert.deepEqual([down.writeGapMs, down.endsInGap, down.afterwards], [7900, true, undefined]);
});

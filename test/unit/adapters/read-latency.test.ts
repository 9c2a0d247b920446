/** Reads count as slow when they wait for a slow device, but not when the thread is preempted now and then. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ReadLatency } from '../../../src/adapters/storage/read-latency.ts';
import { Prng } from '../../../src/base/prng.ts';

/** Returns the number of reads until they count as slow, if every `every`th takes `slowMs`. */
function readsUntilSlow(every: number, slowMs: number, bytes = 4096): number {
  const latency = new ReadLatency(() => 1);
  for (let count = 1; count <= 100_000; count++) {
    latency.sample(bytes, count % every === 0 ? slowMs : 0.005);
    if (latency.isSlow) return count;
  }
  return Number.POSITIVE_INFINITY;
}

test('reads count as slow on a network disk, and on a hard disk with a fifth of the reads uncached', () => {
  assert.ok(readsUntilSlow(1, 1) <= 7);
  assert.ok(readsUntilSlow(5, 8) <= 25);
});

test('reads do not count as slow on a local SSD, on a busy machine, or when large and from the page cache', () => {
  assert.equal(readsUntilSlow(1, 0.12), Number.POSITIVE_INFINITY);
  assert.equal(readsUntilSlow(100, 50), Number.POSITIVE_INFINITY);
  assert.equal(readsUntilSlow(1, 1, 1024 * 1024), Number.POSITIVE_INFINITY);
});

test('reads are tried synchronously again after a period that grows to five seconds while they stay slow', () => {
  let now = 1;
  const latency = new ReadLatency(() => now);
  const periodAfter = (fastReads: number) => {
    for (let i = 0; i < fastReads; i++) latency.sample(4096, 0.005);
    for (let i = 0; i < 3; i++) latency.sample(4096, 10);
    const start = now;
    for (; latency.isSlow && now < start + 10_000; now++) latency.sample(4096, 0.005);
    return now - start;
  };
  assert.deepEqual([0, 0, 20, 0, 0, 1000].map(periodAfter), [80, 320, 1280, 5000, 5000, 80]);
});

test('occasional cache misses cause little prefetching', () => {
  const prng = new Prng(1);
  let now = 1;
  let prefetched = 0;
  const latency = new ReadLatency(() => now);
  for (; now < 100_000; now++) {
    if (latency.isSlow) prefetched++;
    else latency.sample(4096, prng.chance(0.03) ? 2 : 0.005);
  }
  assert.ok(prefetched < 15_000, `${prefetched} of 100,000 reads`);
});

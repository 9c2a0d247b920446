import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { RecentReads } from '../../../src/commands/session/recent-reads.ts';

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `k${at}`);
const threeSweeps = (reads: RecentReads) => [reads.sweep(), reads.sweep(), reads.sweep()];

describe('recent reads', () => {
  it('names the last keys read before a full invalidation, once', () => {
    const reads = new RecentReads();
    const keys = keysOf(20_000);
    for (const key of keys) reads.record(key);
    const named = reads.beforeFullInvalidation();
    assert.deepEqual(named.slice(-4096), keys.slice(-4096));
    assert.ok(named.length <= 8192, `${named.length} keys`);
    assert.deepEqual(reads.beforeFullInvalidation(), []);
  });

  it('repeats nothing without a full invalidation', () => {
    const reads = new RecentReads();
    reads.record('k');
    reads.invalidated('k');
    assert.deepEqual(threeSweeps(reads), [[], [], []]);
  });

  it('repeats one invalidation of each of the first keys read after one, at the second sweep', () => {
    const reads = new RecentReads();
    reads.beforeFullInvalidation();
    const keys = keysOf(5000);
    for (const key of keys) reads.record(key);
    assert.deepEqual(threeSweeps(reads), [[], [], []]);
    for (const key of [...keys, ...keys]) reads.invalidated(key);
    assert.deepEqual(threeSweeps(reads), [[], keys.slice(0, 4096), []]);
  });

  it('repeats a second full invalidation by name', () => {
    const reads = new RecentReads();
    reads.beforeFullInvalidation();
    reads.record('k');
    assert.deepEqual(reads.beforeFullInvalidation(), ['k']);
    assert.deepEqual(threeSweeps(reads), [[], ['k'], []]);
  });
});

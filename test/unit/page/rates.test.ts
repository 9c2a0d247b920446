import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ratesBetween } from '../../../page/rates.ts';
import type { ActivityResponse } from '../../../src/http/api/activity.ts';
import type { ClusterOverview } from '../../../src/http/page/cluster-overview.ts';

const idle: Omit<ActivityResponse, 'node' | 'clockMs'> = {
  reads: 0,
  writes: 0,
  failures: 0,
  evictions: 0,
  memoryBytes: 1,
  processorMs: 0,
  commands: [],
  keys: [],
  slow: [],
  hits: 0,
  misses: 0,
  large: [],
};

function overviewOf(
  ...activities: readonly (Partial<ActivityResponse> & { node: string; clockMs: number })[]
): ClusterOverview {
  const nodes = activities.map((activity) => ({ id: activity.node, activity: { ...idle, ...activity } }));
  return { nodes } as unknown as ClusterOverview;
}

const get = { name: 'get', failed: 0, p50Ms: 1, p99Ms: 2 };

describe('rates of the page', () => {
  test('are sums over the nodes, each by its own clock', () => {
    const before = overviewOf(
      { node: 'a', clockMs: 1000, reads: 10 },
      { node: 'b', clockMs: 70_000, reads: 500 },
    );
    const now = overviewOf(
      { node: 'a', clockMs: 3000, reads: 30, processorMs: 500 },
      { node: 'b', clockMs: 71_000, reads: 505 },
    );
    const rates = ratesBetween(before, now, 7);
    assert.equal(rates?.reads, 15);
    assert.deepEqual(rates.nodes.get('a'), { requests: 10, processor: 0.25 });
  });

  test('include the hit ratio and the evictions', () => {
    const before = overviewOf({ node: 'a', clockMs: 0, hits: 10, misses: 10 }, { node: 'b', clockMs: 0 });
    const now = overviewOf(
      { node: 'a', clockMs: 1000, hits: 40, misses: 20, evictions: 7 },
      { node: 'b', clockMs: 1000, evictions: 2 },
    );
    const rates = ratesBetween(before, now, 0);
    assert.deepEqual([rates?.hitPercent, rates?.evictions], [75, 9]);
  });

  test('add up the calls of a command, and take its highest latencies', () => {
    const commands = [{ ...get, calls: 4 }];
    const before = overviewOf({ node: 'a', clockMs: 0, commands }, { node: 'b', clockMs: 0 });
    const now = overviewOf(
      { node: 'a', clockMs: 1000, commands: [{ ...get, calls: 10, failed: 2, p99Ms: null }] },
      { node: 'b', clockMs: 1000, commands: [{ ...get, calls: 5, p50Ms: 0.5, p99Ms: 9 }] },
    );
    assert.deepEqual(ratesBetween(before, now, 0)?.commands, [
      { name: 'get', calls: 11, errors: 2, p50Ms: 1, p99Ms: 9 },
    ]);
  });

  test('ignore a restarted or new node for one interval', () => {
    const before = overviewOf({ node: 'a', clockMs: 9000, reads: 900 });
    assert.equal(ratesBetween(before, overviewOf({ node: 'a', clockMs: 100, reads: 5 }), 0), undefined);
    assert.equal(ratesBetween(before, overviewOf({ node: 'b', clockMs: 9900 }), 0), undefined);
  });

  test('merge the keys of all nodes into one list, the hottest first', () => {
    const key = { db: 0, writes: 0 };
    const now = overviewOf(
      {
        node: 'a',
        clockMs: 2,
        keys: [
          { ...key, key: 'x', reads: 3 },
          { ...key, key: 'y', reads: 2, isCopied: true },
        ],
      },
      {
        node: 'b',
        clockMs: 2,
        keys: [
          { ...key, key: 'y', reads: 2 },
          { ...key, db: 1, key: 'y', reads: 1 },
        ],
      },
    );
    const rates = ratesBetween(overviewOf({ node: 'a', clockMs: 1 }, { node: 'b', clockMs: 1 }), now, 0);
    assert.deepEqual(
      rates?.keys.map(({ key, db, reads, isCopied }) => [key, db, reads, isCopied]),
      [
        ['y', 0, 4, true],
        ['x', 0, 3, undefined],
        ['y', 1, 1, undefined],
      ],
    );
  });
});

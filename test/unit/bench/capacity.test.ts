import assert from 'node:assert/strict';
import { test } from 'node:test';
import { capacityPlot, capacityTable, MIXED, SPANNING } from '../../../bench/capacity/report.ts';

const capacities = (
  [
    ['3', 'SET', 10_000],
    ['6', 'SET', 18_000],
    ['6', MIXED, 20_000],
    ['6', SPANNING, 15_000],
    ['valkey', 'SET', 40_000],
  ] as const
).map(([size, workload, perSecond]) => ({ size, workload, perSecond, client: 'plain' }));

test('the capacity table has the ratios between the measured cluster sizes', () => {
  assert.deepEqual(capacityTable(capacities).split('\n').toSpliced(1, 1), [
    '| Capacity, operations/s | Client | 3 | 6 | valkey | 6 ÷ 3 | 3 ÷ valkey | Kept |',
    '| SET | plain | 10,000 | 18,000 | 40,000 | 1.80 | 0.25 |  |',
    `| ${MIXED} | plain |  | 20,000 |  |  |  |  |`,
    `| ${SPANNING} | plain |  | 15,000 |  |  |  | 0.75 |`,
  ]);
});

test('the capacity table of the manual omits those ratios', () => {
  const [head] = capacityTable(capacities, { hasRatios: false }).split('\n');
  assert.equal(head, '| Capacity, operations/s | Client | 3 | 6 | valkey | Kept |');
});

test('the capacity plot is to scale', () => {
  assert.match(capacityPlot(capacities), /points="170\.0,245\.0 280\.0,201\.0"/);
});

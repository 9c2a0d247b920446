import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  BOUNDS,
  boundsTable,
  type Result,
  rankingSummary,
  rankingTable,
  type Titles,
} from '../../../bench/broad/report.ts';
import { ROWS, selectRows } from '../../../bench/broad/rows.ts';

const titles: Titles = new Map([
  ['dure', 'Dure'],
  ['redis', 'Valkey'],
  ['kvrocks', 'Kvrocks'],
]);

function result(name: string, cpuUs: Partial<Record<'dure' | 'redis' | 'kvrocks', number>>): Result {
  const figures = Object.entries(cpuUs).map(([system, us]) => [system, { cpuUs: us, perSecond: 1e6 / us }]);
  return { name, isHeadline: false, figures: Object.fromEntries(figures) };
}

const results = [
  result('GET', { dure: 20, redis: 5, kvrocks: 20 }),
  result('HGET, 10 KB', { dure: 50, redis: 5, kvrocks: 25 }),
  result('BullMQ job', { dure: 400, redis: 100 }),
  result('INCR', { dure: 50, redis: 45, kvrocks: 100 }),
];

/** Returns the cells of a table's body. */
function cellsOf(table: string): string[][] {
  return table
    .split('\n')
    .slice(2)
    .map((line) =>
      line
        .split('|')
        .slice(1, -1)
        .map((cell) => cell.trim()),
    );
}

test('rows are ranked by their CPU time over that of Kvrocks, or else of Valkey', () => {
  assert.deepEqual(
    cellsOf(rankingTable(results, titles)).map((cells) => cells.slice(0, 2)),
    [
      ['BullMQ job', '4.00'],
      ['HGET, 10 KB', '2.00'],
      ['GET', '1.00'],
      ['INCR', '0.50'],
    ],
  );
});

test('the published ranking has the eight largest gaps, and the median of all rows', () => {
  const many = [1, 2, 3, 4, 5, 6, 7, 8, 9].map((gap) => result(`row ${gap}`, { dure: gap, kvrocks: 1 }));
  const [table, summary] = rankingSummary(many, titles).split('\n\n');
  assert.deepEqual(
    cellsOf(table!).map((cells) => Number(cells[1])),
    [9, 8, 7, 6, 5, 4, 3, 2],
  );
  assert.equal(summary, 'The median gap of all 9 rows is 5.00.');
});

test('a bound limits CPU time from above and throughput from below, and needs both its figures', () => {
  assert.deepEqual(cellsOf(boundsTable(results, titles)), [
    ["CPU of HGET, 10 KB ÷ GET's", '2.50', '≤ 2', '**no**'],
    ["throughput of INCR ÷ Valkey's", '0.90', '≥ 0.85', 'yes'],
    ['the largest gap (1 of 4 rows exceed the bound)', '4.00', '≤ 3', '**no**'],
  ]);
});

test('every bound compares rows that are measured in the same stage', () => {
  for (const { row, over } of BOUNDS) {
    const [own, ...others] = ROWS.filter(({ name }) => name === row);
    assert.deepEqual([own?.stage, others], ['core', []], row);
    if ('row' in over) assert.equal(ROWS.find(({ name }) => name === over.row)?.stage, 'core');
    else assert.ok(own?.against.includes(over.system), row);
  }
});

test('a pattern selects whole names of rows and families', () => {
  assert.deepEqual(
    selectRows('GET|scans').map(({ name }) => name),
    ['GET', 'SCAN of 100', 'HSCAN of 100, large'],
  );
  assert.throws(() => selectRows('GE'), /no row or family/);
});

/** The output of `dure repair`: the sum over the nodes, as a progress bar and as a summary. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RepairLine } from '../../../src/http/repair.ts';
import { progressLine, summaryLine, sumOf } from '../../../src/main/cli/repair.ts';

const line: RepairLine = {
  node: 'n1',
  pairs: 100,
  equal: 40,
  failed: 10,
  rowsDiffering: 12,
  rowsSent: 3,
  rowsTaken: 4,
  rowsDropped: 5,
  bytes: 4096,
  rowBytes: 1000,
  failure: '',
  elapsedMs: 10_000,
  done: false,
  error: '',
};

test('adds up the progress of the nodes', () => {
  const sum = sumOf([line, { ...line, node: 'n2', equal: 90, failed: 0, elapsedMs: 8000 }]);
  assert.deepEqual(sum, {
    pairs: 200,
    equal: 130,
    failed: 10,
    rowsDiffering: 24,
    rowsExchanged: 24,
    bytes: 8192,
    rowBytes: 2000,
    elapsedMs: 10_000,
  });
});

test('shows the progress and the remaining time', () => {
  const bar = progressLine(sumOf([line]));
  assert.match(
    bar,
    /^\[█{12}─{12}\] 50 % · 40 of 100 pairs equal · 12 rows exchanged · 4\.0 KiB · 10s left$/,
  );
  assert.match(progressLine(sumOf([])), /^\[─{24}\] 0 % · 0 of no pairs equal/);
  assert.doesNotMatch(progressLine(sumOf([{ ...line, equal: 100, failed: 0 }])), /left/);
});

test('summarizes the result in one line', () => {
  assert.equal(
    summaryLine(sumOf([{ ...line, equal: 100, failed: 0 }])),
    'all 100 pairs of replicas equal after 10s: 12 rows differed, 12 exchanged, 4.0 KiB transferred',
  );
  assert.match(summaryLine(sumOf([line])), /^40 of 100 pairs of replicas equal/);
});

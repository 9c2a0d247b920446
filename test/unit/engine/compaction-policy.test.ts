/** Runs stay few while a large store is merged, which takes as long as many flushes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type CompactionRun, pickCompaction, runsMax } from '../../../src/engine/compaction-policy.ts';

/** Does `work` bytes of merging, a piece at a time, as `merge` does: what is merged of the runs lies behind them. */
function merge(runs: CompactionRun[], work: number): void {
  for (let left = work; left > 0; left--) {
    const window = pickCompaction(runs);
    if (window === undefined) return;
    const { first, count } = window;
    const inputs = runs.slice(first, first + count);
    const isBegun = inputs[0]!.from !== '';
    const done = isBegun ? runs[first + count]!.bytes : 0;
    const total = inputs.reduce((sum, { bytes }) => sum + bytes, 0);
    const rest = inputs.map(({ bytes }) => ({ bytes: bytes * (1 - 1 / total), from: `${done + 1}` }));
    const merged = { bytes: done + Math.min(1, total), from: '' };
    runs.splice(first, count + (isBegun ? 1 : 0), ...(total > 1.001 ? rest : []), merged);
  }
}

test('runs stay few while large ones are merged', () => {
  const runs: CompactionRun[] = [];
  let most = 0;
  for (let flushes = 1; flushes <= 2000; flushes++) {
    runs.unshift({ bytes: 1, from: '' });
    // Each row is merged seven times or so until it is in the largest run.
    merge(runs, 8);
    most = Math.max(most, runs.length);
    const bytes = runs.reduce((sum, run) => sum + run.bytes, 0);
    assert.ok(Math.abs(bytes - flushes) < 0.01 * flushes, `${bytes} of ${flushes}`);
  }
  assert.ok(most <= runsMax, `${most} runs`);
});

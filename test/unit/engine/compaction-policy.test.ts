/** The number of runs stays low while a large store is compacted, which takes as long as many flushes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type CompactionRun, pickCompaction, runsMax } from '../../../src/engine/compaction-policy.ts';

/** Simulates `work` bytes of incremental compaction. As in the engine, the output so far is a run behind its inputs. */
function compact(runs: CompactionRun[], work: number): void {
  for (let left = work; left > 0; left--) {
    const window = pickCompaction(runs);
    if (window === undefined) return;
    const { first, count } = window;
    const inputs = runs.slice(first, first + count);
    const isStarted = inputs[0]!.from !== '';
    const done = isStarted ? runs[first + count]!.bytes : 0;
    const total = inputs.reduce((sum, { bytes }) => sum + bytes, 0);
    const rest = inputs.map(({ bytes }) => ({ bytes: bytes * (1 - 1 / total), from: `${done + 1}` }));
    const merged = { bytes: done + Math.min(1, total), from: '' };
    runs.splice(first, count + (isStarted ? 1 : 0), ...(total > 1.001 ? rest : []), merged);
  }
}

test('the number of runs stays within its limit while large runs are compacted', () => {
  const runs: CompactionRun[] = [];
  let runCountMax = 0;
  for (let flushes = 1; flushes <= 2000; flushes++) {
    runs.unshift({ bytes: 1, from: '' });
    // Each row is compacted about seven times before it reaches the largest run.
    compact(runs, 8);
    runCountMax = Math.max(runCountMax, runs.length);
    const bytes = runs.reduce((sum, run) => sum + run.bytes, 0);
    assert.ok(Math.abs(bytes - flushes) < 0.01 * flushes, `${bytes} of ${flushes}`);
  }
  assert.ok(runCountMax <= runsMax, `${runCountMax} runs`);
});

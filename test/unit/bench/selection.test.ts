import assert from 'node:assert/strict';
import { test } from 'node:test';
import { selectRows } from '../../../bench/cluster/plan.ts';
import { type Measurement, withEarlier } from '../../../bench/cluster/report.ts';

test('--works selects among the workloads of every row', () => {
  const selected = (numbers: number[], names?: string[]) =>
    selectRows(new Set(numbers), names).map(({ row, workload }) => `${row} ${workload}`);
  assert.deepEqual(selected([1, 8, 12], ['INCR']), ['8 INCR', '12 INCR']);
  assert.deepEqual(selected([10, 12]), ['10 EVAL', '12 SET', '12 INCR', '12 GET R=2']);
});

test('--add keeps the workloads of a scene that were not measured again', () => {
  const measured = (workload: string, perSecond: number) =>
    ({ scene: 'updates', workload, perSecond }) as Measurement;
  assert.deepEqual(withEarlier([measured('EVAL', 3)], [measured('EVAL', 2), measured('INCR', 1)]), [
    measured('INCR', 1),
    measured('EVAL', 3),
  ]);
});

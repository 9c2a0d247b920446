import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Measurement, withEarlier } from '../../../bench/cluster/report.ts';
import { selectSuites } from '../../../bench/cluster/suites.ts';

test('--workloads selects among the workloads of every suite', () => {
  const selected = (suites: string[], names?: string[]) =>
    selectSuites(suites, names).map(({ name, workloads }) => [name, ...workloads.map((each) => each.name)]);
  assert.deepEqual(selected(['set', 'updates', 'commands'], ['INCR']), [
    ['updates', 'INCR'],
    ['commands', 'INCR'],
  ]);
  assert.deepEqual(selected(['cold']), [['cold', 'GET R=1', 'GET R=2']]);
});

test('--add keeps the workloads of a suite that were not measured again', () => {
  const measured = (workload: string, perSecond: number) =>
    ({ suite: 'updates', workload, perSecond }) as Measurement;
  assert.deepEqual(withEarlier([measured('EVAL', 3)], [measured('EVAL', 2), measured('INCR', 1)]), [
    measured('INCR', 1),
    measured('EVAL', 3),
  ]);
});

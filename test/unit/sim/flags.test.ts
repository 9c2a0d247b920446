/** The simulator's command line rejects invalid flags, since a sweep over no seeds would never fail. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readFlags, USAGE, UsageError } from '../../../sim/flags.ts';
import { run } from '../../support/process.ts';

test('invalid numbers and unknown flags are rejected', () => {
  for (const [argv, pattern] of [
    [['--seeds', '1k'], /--seeds 1k: expected a whole number from 1/],
    [['--seeds', '0'], /--seeds 0: expected a whole number from 1/],
    [['--seed', '-1'], /./],
    [['--from', ''], /--from : expected a whole number from 0/],
    [['--workers', '2.5'], /--workers 2.5: expected/],
    [['--sedes', '5'], /--sedes/],
    [['5'], /5/],
  ] as const) {
    assert.throws(
      () => readFlags(argv),
      (error: unknown) => error instanceof UsageError && pattern.test(error.message),
      argv.join(' '),
    );
  }
  assert.equal(readFlags(['--seeds', '1000', '--from', '0']).seeds, '1000');
});

test('the simulator prints its usage, and exits with code 2 for an invalid flag', async () => {
  const sim = [process.execPath, 'sim/main.ts'];
  const help = await run([...sim, '--help']);
  assert.deepEqual([help.code, help.stdout], [0, `${USAGE}\n`]);
  const invalid = await run([...sim, '--seeds', 'many']);
  assert.equal(invalid.code, 2);
  assert.match(invalid.stderr, /^sim: --seeds many: expected a whole number from 1\n\nnpm run sim -- /);
});

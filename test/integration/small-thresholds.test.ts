/**
 * Runs other tests again with small thresholds (`sim/knobs/register.ts`). Together they use the knobs of the layers that the
 * simulation does not run. A listed test must check only results, and no count of steps, requests or files.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { run } from '../support/process.ts';
import { skipWithout } from '../support/tools.ts';

const names = [
  'integration/round-trip',
  'property/backups',
  'released/conversion',
  'unit/adapters/leveldb',
  'unit/adapters/lua',
  'unit/adapters/memory-storage',
  'unit/http/api-batch',
  'unit/http/reports',
];

const at = (path: string): URL => new URL(`../../${path}`, import.meta.url);
const preloads = ['seed', 'force-exit'].map((name) => `--import=${at(`test/support/${name}.ts`)}`);
const env = {
  DURE_TEST_KNOBS: process.env.DURE_TEST_KNOBS ?? '1',
  NODE_OPTIONS: `--import ${at('sim/knobs/register.ts')}`,
  // The bundle has no knobs.
  DURE_TEST_CLI: '',
  // Otherwise the child reports to this process's runner, in a binary format.
  NODE_TEST_CONTEXT: '',
};

for (const name of names) {
  const skip = name === 'integration/round-trip' && skipWithout('redis-server');
  test(`${name} passes with DURE_TEST_KNOBS=${env.DURE_TEST_KNOBS}`, { skip }, async () => {
    const file = fileURLToPath(at(`test/${name}.test.ts`));
    const { code, stdout, stderr } = await run([process.execPath, ...preloads, file], {
      env,
      timeoutMs: 840_000,
    });
    assert.equal(code, 0, stdout + stderr);
  });
}

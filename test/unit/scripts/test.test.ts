/** `npm test FILE`: one seed for all random tests, which the summary prints, and an exit code that reflects the result. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';

function npmTest(
  env: Record<string, string> = {},
  args = ['test/fixtures/seed/draws.ts'],
): { code: number | null; out: string; drew: string } {
  const all: NodeJS.ProcessEnv = { ...process.env, DURE_TEST_SEED: '1', ...env };
  // Start an independent run, not a child of this one.
  delete all.NODE_TEST_CONTEXT;
  const argv = ['scripts/test.ts', ...args];
  const { status, stdout } = spawnSync(process.execPath, argv, { env: all, encoding: 'utf8' });
  return { code: status, out: stdout, drew: /drew ([\d,]+)/.exec(stdout)?.[1] ?? '' };
}

test('equal seeds give equal random values, different seeds different ones, and a failure is counted', () => {
  const [first, repeated] = [npmTest(), npmTest()];
  assert.equal(first.code, 0, first.out);
  assert.match(first.out, /seed 1 \(set DURE_TEST_SEED[\s\S]*\n1 passed, 0 failed\n$/);
  assert.notEqual(first.drew, '');
  assert.equal(repeated.drew, first.drew);

  const other = npmTest({ DURE_TEST_SEED: '-7', DURE_FIXTURE_FAILS: 'yes' });
  assert.notEqual(other.drew, first.drew);
  assert.notEqual(other.drew, '');
  assert.equal(other.code, 1);
  assert.match(other.out, /seed -7 [\s\S]*\n {2}failed: .*\n *error: [\s\S]*\n0 passed, 1 failed\n$/);
  assert.match(other.out, /replay: DURE_TEST_SEED=-7 npm test test\/fixtures\/seed\/draws\.ts\n/);
});

test('a resumed run repeats a job that failed, and skips one that passed', (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-resume-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const env = { DURE_TEST_RESUME: join(directory, 'passed') };
  assert.equal(npmTest({ ...env, DURE_FIXTURE_FAILS: 'yes' }).code, 1);
  assert.match(npmTest(env).out, /\n1 passed, 0 failed\n$/);
  assert.match(npmTest(env).out, /without 1 that passed earlier[\s\S]*\n0 passed, 0 failed\n$/);
});

test('the summary names an error that occurs after its test has ended', () => {
  const { code, out } = npmTest({}, ['test/fixtures/seed/fails-late.ts']);
  assert.equal(code, 1);
  assert.match(
    out,
    /\n {2}failed: Test "passes" .*fails-late\.ts.*"Error: too late"[\s\S]* passed, 1 failed\n$/,
  );
});

test('a Redis of another version counts as missing: `npm test` names the skipped test, `npm test all` fails', (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-tools-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const install = (version: string): void =>
    writeFileSync(join(directory, 'redis-server'), `#!/bin/sh\necho Redis server v=${version}\n`, {
      mode: 0o755,
    });
  const env = { PATH: directory, DURE_TEST_TOOLS: join(directory, 'empty') };
  const file = 'test/fixtures/seed/needs-redis.ts';

  install('7.0.15');
  const plain = npmTest(env, [file]);
  assert.equal(plain.code, 0, plain.out);
  assert.match(
    plain.out,
    /skipped: compares with Redis: .*redis-server 7\.2 is not installed.*\n1 passed, 0 failed\n$/,
  );
  const all = npmTest(env, ['all', file]);
  assert.equal(all.code, 1, all.out);
  assert.match(all.out, /counted as FAILED\)\n1 passed, 1 failed\n$/);

  install('7.2.11');
  assert.match(npmTest(env, ['all', file]).out, /\n2 passed, 0 failed\n$/);
});

test('`npm test changed` refuses an unknown commit and an invalid budget', () => {
  assert.equal(npmTest({}, ['changed', 'no-such-commit']).code, 2);
  assert.equal(npmTest({ DURE_TEST_BUDGET: 'soon' }, ['changed']).code, 2);
});

/** The chaos test with its report page: 45 s, or 105 s under `npm test all`. `npm run nemesis` runs longer. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { NemesisResult } from '../nemesis/run.ts';
import { IS_LEVEL_ALL } from '../support/level.ts';
import { TestProcess } from '../support/process.ts';

const main = fileURLToPath(new URL('../nemesis/main.ts', import.meta.url));
const minutes = IS_LEVEL_ALL ? 1.75 : 0.75;
/** The minimum counts below are those of the long run, and shrink with the duration. */
const share = minutes / 1.75;

it(`a chaos test of ${minutes * 60} s violates no guarantee`, async (test) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-nemesis-test-'));
  test.after(() => rmSync(directory, { recursive: true, force: true }));
  const html = join(directory, 'nemesis.html');
  const json = join(directory, 'nemesis.json');
  const options = ['--minutes', String(minutes), '--seed', '20', '--html', html, '--json', json];
  const nemesis = new TestProcess([process.execPath, main, ...options]);
  // If this test is aborted, SIGTERM lets the nemesis stop its nodes.
  test.signal.addEventListener('abort', () => nemesis.child.kill('SIGTERM'));
  const { code, stdout, stderr } = await nemesis.finished(300_000);
  assert.equal(code, 0, `${stdout}\n${stderr}`);
  const { statistics, registers, updates, sets, skipped } = JSON.parse(
    readFileSync(json, 'utf8'),
  ) as NemesisResult;
  for (const line of stdout.split('\n')) if (line.trim() !== '') test.diagnostic(line);
  for (const line of skipped) test.diagnostic(line);
  assert.ok(statistics.requests > 20_000 * share, `${statistics.requests} requests`);
  assert.ok(statistics.acknowledged > statistics.requests / 2, `${statistics.acknowledged} acknowledged`);
  assert.ok(statistics.faults.length >= Math.floor(8 * share), `${statistics.faults.length} faults`);
  assert.ok(registers.strictKeys > 1000 * share, `${registers.strictKeys} strict keys`);
  assert.ok(registers.strictOperations > 5000 * share, `${registers.strictOperations} strict operations`);
  assert.ok(updates.strict.increments > 200 * share, `${updates.strict.increments} strict increments`);
  assert.ok(updates.strict.holds > 40 * share, `${updates.strict.holds} strict locks`);
  assert.ok(
    sets.added > 100 * share && sets.removed > 30 * share,
    `${sets.added} members added, ${sets.removed} removed`,
  );
  const page = readFileSync(html, 'utf8');
  assert.match(page, /All guarantees held/);
  assert.doesNotMatch(page, /(src|href)=|url\(|@import|https?:/, 'the page loads nothing');
});

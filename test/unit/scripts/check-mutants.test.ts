/** The static check of the mutants, on a copy of the files that they patch. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { MUTANTS } from '../../../sim/mutants/load.ts';

test('a mutant fails the static checks if the text or the file that it patches is gone', (context) => {
  const root = mkdtempSync(join(tmpdir(), 'dure-mutants-'));
  context.after(() => rmSync(root, { recursive: true, force: true }));
  for (const { file } of MUTANTS.flatMap(({ patches }) => patches)) cpSync(file, join(root, file));
  const expect = (code: number, text: string): void => {
    const argv = ['scripts/check-mutants.ts', root];
    const { status, stdout } = spawnSync(process.execPath, argv, { encoding: 'utf8' });
    assert.ok(stdout.includes(text), stdout);
    assert.equal(status, code);
  };
  expect(0, `${MUTANTS.length} mutants, 0 errors`);

  const { name, patches } = MUTANTS[0]!;
  const { file, original } = patches[0]!;
  writeFileSync(join(root, file), readFileSync(file, 'utf8').replace(original, ''));
  expect(1, `mutant ${name} no longer applies to ${file}`);
  rmSync(join(root, file));
  expect(1, `mutant ${name} patches ${file}, which does not exist`);
});

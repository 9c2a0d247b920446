/**
 * Builds the bundled command for the process tests, and prints the path of its `cli.js`. The tests use it if
 * `DURE_TEST_CLI` names it: a node starts faster from the bundle than from the sources, and users run the bundle too.
 *
 * It is the build of `npm run build` without types. It goes to `tmp/bundles/`, because some tests delete `dist/`. Its
 * folder is named after a hash of the inputs, so an unchanged checkout is built once, and a new build never replaces the
 * files of a test run in progress.
 */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  globSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
} from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const bundles = join(root, 'tmp', 'bundles');
/** A bundle that was not asked for in this time is deleted. */
const unusedMsMax = 6 * 3_600_000;
const inputs = [
  '{src,client,embed,page}/**/*.*',
  'scripts/{build,bundle,bundle-for-tests,lower-classes}.ts',
  '{package,tsconfig}*.json',
];

function hashOfInputs(): string {
  const hash = createHash('sha256');
  for (const file of globSync(inputs, { cwd: root }).sort())
    hash.update(`\0${file}\0`).update(readFileSync(join(root, file)));
  return hash.digest('hex').slice(0, 16);
}

/** Builds in another folder first, so that `folder` is complete if it exists. */
function build(folder: string): void {
  const partial = `${folder}-${process.pid}`;
  // Its output appears only in the error, if it fails.
  execFileSync(process.execPath, [join(root, 'scripts', 'build.ts'), '--untyped', partial], {
    stdio: 'pipe',
  });
  // It gives the modules their type, and the node its version.
  copyFileSync(join(root, 'package.json'), join(partial, 'package.json'));
  if (existsSync(folder)) rmSync(partial, { recursive: true });
  else renameSync(partial, folder);
}

const folder = join(bundles, hashOfInputs());
if (!existsSync(folder)) build(folder);
const now = new Date();
utimesSync(folder, now, now);
for (const other of globSync('*', { cwd: bundles }).map((name) => join(bundles, name))) {
  const usedAt = statSync(other, { throwIfNoEntry: false })?.mtimeMs ?? now.getTime();
  if (now.getTime() - usedAt > unusedMsMax) rmSync(other, { recursive: true, force: true });
}
console.log(join(folder, 'src', 'main', 'cli.js'));

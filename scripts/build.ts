/**
 * `npm run build`: the package as others install it, in `dist/`: JavaScript and types of `src/`, `client/` and
 * `embed/`, and the JavaScript and style sheet of `page/`, since Node.js strips no types below `node_modules`.
 * `bundle.ts` then bundles the command. `npm start` runs the sources; `npm run bench -- --built` runs `dist/`.
 * For `bundle-for-tests.ts`, `--untyped FOLDER` builds in that folder instead, and neither checks nor emits types.
 *
 * It runs by itself where a package is made: `prepack` for `npm pack` and for what pnpm and Yarn install from git;
 * `prepare` for what npm installs from git or from a folder. npm runs `prepare` after `npm ci` in a checkout too, but
 * names what is being installed (`npm_package_resolved`) only when it is for others: that keeps `npm ci` quick.
 */

import { spawnSync } from 'node:child_process';
import { existsSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { join } from 'node:path';
import { parseArgs } from 'node:util';

const root = join(import.meta.dirname, '..');
const { untyped } = parseArgs({ options: { untyped: { type: 'string' } } }).values;
const dist = untyped ?? join(root, 'dist');
const compiler = join(root, 'node_modules', '.bin', 'tsc');
const bundler = join(root, 'node_modules', '.bin', 'rolldown');
/** A relative import in what tsc did not give JavaScript's endings: files of types, and the page. */
const importOfSource = /((?:from|import\() ?['"]\.{1,2}\/[^'"]*)\.ts(['"])/g;

/** What browsers run: `npm run check` has checked it, with their types around it, so that stripping its own is enough. */
function buildPage(): void {
  mkdirSync(join(dist, 'page'), { recursive: true });
  for (const file of globSync('page/*', { cwd: root })) {
    const text = readFileSync(join(root, file), 'utf8');
    const isCode = file.endsWith('.ts');
    const made = isCode ? stripTypeScriptTypes(text).replace(importOfSource, '$1.js$2') : text;
    writeFileSync(join(dist, isCode ? file.replace(/ts$/, 'js') : file), made);
  }
}

/** Returns true if the tool succeeded. Its output goes to stderr, because `npm pack --json` prints to stdout. */
function run(tool: string, args: readonly string[]): boolean {
  const env = { ...process.env, BUNDLE_DIST: dist };
  const { status, error } = spawnSync(tool, args, { cwd: root, env, stdio: ['ignore', 2, 2] });
  if (error !== undefined) process.stderr.write(`build: ${error.message}\n`);
  return status === 0;
}

/** @returns whether it was built. */
function build(): boolean {
  rmSync(dist, { recursive: true, force: true });
  const noTypes = ['--noCheck', '--declaration', 'false', '--isolatedDeclarations', 'false'];
  const flags = ['-p', 'tsconfig.build.json', '--outDir', dist, ...(untyped === undefined ? [] : noTypes)];
  if (!run(compiler, flags) || !run(bundler, ['--config', 'scripts/bundle.ts'])) {
    rmSync(dist, { recursive: true, force: true });
    return false;
  }
  buildPage();
  const files = globSync('**/*.d.ts', { cwd: dist });
  for (const file of files) {
    const path = join(dist, file);
    writeFileSync(path, readFileSync(path, 'utf8').replace(importOfSource, '$1.js$2'));
  }
  process.stderr.write(`build: ${files.length} modules in dist/\n`);
  return true;
}

const { npm_command: command, npm_lifecycle_event: event } = process.env;
// `npm pack` runs "prepack" and then "prepare": once is enough.
const isDone = event === 'prepare' && (command === 'pack' || command === 'publish') && existsSync(dist);
if (!existsSync(compiler)) {
  process.stderr.write(`build: no compiler here: run "npm ci" in ${root} first\n`);
  process.exitCode = 1;
} else if (!isDone && !build()) process.exitCode = 1;

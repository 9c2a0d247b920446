/** `npm test changed`: finds the files that differ from a commit, chooses tests for them, and reports those left out. */

import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MUTANTS } from '../../sim/mutants/load.ts';
import { affectedTests, withinBudget } from './affected.ts';
import { expectedSeconds } from './pool.ts';
import type { Checkout } from './references.ts';
import { stepsOfSelection } from './steps.ts';
import { testFiles } from './suite.ts';

const namesMax = 5;

function gitPaths(root: string, command: string, ...args: string[]): string[] {
  const output = execFileSync('git', [command, '-z', ...args], {
    cwd: root,
    encoding: 'utf8',
    stdio: 'pipe',
  });
  return output.split('\0').slice(0, -1);
}

/**
 * Returns the files that differ from the common ancestor of `ref` and `HEAD`, committed or not, and the whole checkout.
 * @throws Error if `ref` names no commit
 */
export function readChange(root: string, ref: string): { changed: string[]; checkout: Checkout } {
  const changed = [
    ...gitPaths(root, 'diff', '--name-only', '--no-renames', '--merge-base', '--end-of-options', ref, '--'),
    ...gitPaths(root, 'ls-files', '--others', '--exclude-standard'),
  ];
  const textOf = (file: string): string =>
    /\.[mc]?[jt]s$/.test(file) && existsSync(join(root, file)) ? readFileSync(join(root, file), 'utf8') : '';
  const files = [...gitPaths(root, 'ls-files'), ...changed];
  return { changed, checkout: new Map(files.map((file) => [file, textOf(file)])) };
}

const secondsOf = (files: readonly string[]): number =>
  stepsOfSelection('quick', files).reduce((sum, { jobs }) => sum + expectedSeconds(jobs), 0);

function firstOf(files: readonly string[]): string {
  return [...files.slice(0, namesMax), ...(files.length > namesMax ? ['…'] : [])].join(' ');
}

/** Returns the test files to run, and the lines that say what the run does and does not cover. */
export function selectTests(
  { changed, checkout }: ReturnType<typeof readChange>,
  ref: string,
  budgetSeconds: number,
): { files: string[]; report: string[] } {
  const tests = testFiles().filter((file) => checkout.has(file));
  const { affected, untested } = affectedTests(changed, tests, checkout, MUTANTS);
  const all = affected.map(({ file }) => file);
  const files =
    budgetSeconds === Number.POSITIVE_INFINITY ? all : withinBudget(affected, budgetSeconds, secondsOf);
  const omitted = all.filter((file) => !files.includes(file));
  const report = [
    `Files changed since ${ref}: ${changed.length}. Test files affected: ${all.length}, chosen: ${files.length}, left out: ${omitted.length}.`,
  ];
  if (omitted.length > 0)
    report.push(
      `  The nearest that did not fit into ${budgetSeconds} s (DURE_TEST_BUDGET): npm test ${firstOf(omitted)}`,
      `  All ${all.length}, in about ${Math.ceil(secondsOf(all) / 60)} min: npm test all changed ${ref}`,
    );
  if (untested.length > 0) report.push(`  No test refers to: ${firstOf(untested)}`);
  return { files, report };
}

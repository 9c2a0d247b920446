/** The test files and mutants of the checkout, and the jobs that run them. */

import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { posix } from 'node:path';
import { ALONE, ALWAYS_IN_CI, IN_PROCESS_FOLDERS, QUICK, SLOW_IN_PROCESS } from './catalog.ts';
import type { Job, Outcome } from './job.ts';

/** Each level runs all that the level before it runs. */
export type Level = 'quick' | 'ci' | 'all';

/** This file runs the mutant searches that `DURE_TEST_MUTANTS` names, so it becomes several jobs. */
export const SEARCHES_FILE = 'test/sim/targeted-search.test.ts';
const searchesInJob = 10;
const searchSeconds = 3;

const durationsFile = new URL('./durations.json', import.meta.url);
const durations: Readonly<Record<string, number>> = JSON.parse(readFileSync(durationsFile, 'utf8'));
/** The expected duration of a job without a record. It is high, so that CI does not start such a job late. */
const defaultSeconds = 180;

/** Returns all test files but `SEARCHES_FILE`. */
export function testFiles(): string[] {
  const found = globSync('test/**/*.test.ts', { exclude: ['**/node_modules'] });
  return found.filter((file) => file !== SEARCHES_FILE).sort();
}

/** Returns true if one of the catalog's names matches the file. */
export function isListed(file: string, names: readonly string[]): boolean {
  return names.some((name) => {
    const path = `test/${name}.test.ts`;
    return name.includes('*') ? new RegExp(`^${path.replaceAll('*', '[^/]*')}$`).test(file) : path === file;
  });
}

export function isInProcess(file: string): boolean {
  return IN_PROCESS_FOLDERS.includes(file.split('/')[1]!);
}

/** Returns the lowest level that always runs the file. */
export function levelOf(file: string): Level {
  if (isListed(file, QUICK)) return 'quick';
  if (isListed(file, SLOW_IN_PROCESS)) return 'all';
  if (isListed(file, ALWAYS_IN_CI)) return 'ci';
  return isInProcess(file) ? 'quick' : 'all';
}

function testJob(name: string, files: readonly string[]): Job {
  return {
    name,
    work: { files },
    seconds: durations[name] ?? defaultSeconds,
    isAlone: isListed(name, ALONE),
  };
}

export function fileJob(file: string): Job {
  return testJob(file, [file]);
}

/** In-process tests of one folder and level share a job, because many take less time than loading the code under test. */
function jobNameOf(file: string): string {
  const level = levelOf(file);
  if (!isInProcess(file) || level === 'all') return file;
  return `${posix.dirname(file).split('/', 3).join('/')}/, level ${level}`;
}

export function fileJobs(files: readonly string[]): Job[] {
  return [...Map.groupBy(files, jobNameOf)].map(([name, members]) => testJob(name, members));
}

export function searchJobs(mutants: readonly string[]): Job[] {
  const batches = Map.groupBy(mutants, (_, at) => Math.floor(at / searchesInJob));
  return [...batches.values()].map((batch) => ({
    name: `mutant ${batch[0]}${batch.length === 1 ? '' : ` and ${batch.length - 1} more`}`,
    work: { files: [SEARCHES_FILE] },
    env: { DURE_TEST_MUTANTS: batch.join(',') },
    seconds: batch.length * searchSeconds,
  }));
}

/** Stores the durations of the jobs that passed, and drops those of files that no longer exist. */
export function recordDurations(outcomes: readonly Outcome[]): void {
  const measured = outcomes
    .filter(({ results }) => !results.some(({ kind }) => kind === 'failed'))
    .map(({ job, seconds }) => [job.name, Math.ceil(seconds)]);
  const names = fileJobs(testFiles()).map(({ name }) => name);
  const text = JSON.stringify({ ...durations, ...Object.fromEntries(measured) }, names.sort(), 2);
  writeFileSync(durationsFile, `${text}\n`);
}

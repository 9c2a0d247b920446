/** Chooses what CI runs besides its fixed tests, and divides a complete run into parts. */

import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import type { Mutant } from '../../sim/mutants/mutant.ts';
import { AREAS } from './catalog.ts';
import type { Changes } from './changes.ts';
import type { Job } from './job.ts';
import { JOBS_AT_ONCE } from './pool.ts';
import { fileJob, isListed, type Level, levelOf, searchJobs } from './suite.ts';

export interface TestFile {
  readonly file: string;
  readonly level: Level;
  /** The files and folders whose changes concern the test: itself, its imports and the paths of its areas. */
  readonly paths: readonly string[];
  /** The mutants that it loads, which are those that it names in a string. */
  readonly mutants: readonly string[];
}

export interface Suite {
  readonly tests: readonly TestFile[];
  readonly mutants: readonly Mutant[];
  /** The names of the mutants that the simulation searches for. */
  readonly searches: readonly string[];
}

/** This file checks that patches apply. It names some mutants without detecting them. */
const patchTests = 'test/sim/mutants.test.ts';

function readTestFile(file: string, mutants: readonly Mutant[]): TestFile {
  const text = readFileSync(file, 'utf8');
  const imports = [...text.matchAll(/(?:from|import) '(\.[^']+)'/g)].map(([, path]) =>
    posix.join(posix.dirname(file), path!),
  );
  const areas = AREAS.filter(({ tests }) => isListed(file, tests)).flatMap(({ paths }) => paths);
  const words = new Set(text.match(/'[a-z0-9 -]+'/g)?.flatMap((quoted) => quoted.slice(1, -1).split(' ')));
  const named = file === patchTests ? [] : mutants.filter(({ name }) => words.has(name));
  const paths = [file, ...imports, ...areas];
  return { file, level: levelOf(file), paths, mutants: named.map(({ name }) => name) };
}

export async function loadSuite(files: readonly string[]): Promise<Suite> {
  // These imports load the whole simulation, which plain `npm test` does not need here.
  const { MUTANTS } = await import('../../sim/mutants/load.ts');
  const { MUTANT_SEARCHES } = await import('../../sim/search/mutant-search.ts');
  return {
    tests: files.map((file) => readTestFile(file, MUTANTS)),
    mutants: MUTANTS,
    searches: MUTANT_SEARCHES.map(({ mutant }) => mutant),
  };
}

/** The time that a job takes from a run. */
function costOf({ seconds, isAlone }: Job): number {
  return isAlone ? seconds : seconds / JOBS_AT_ONCE;
}

/** Starts the list at a position that the commit decides, so that successive commits run different jobs first. */
function rotated(jobs: readonly Job[], commit: string): Job[] {
  const start = createHash('sha256').update(commit).digest().readUInt32BE() % Math.max(1, jobs.length);
  return [...jobs.slice(start), ...jobs.slice(0, start)];
}

/** Short jobs give the most evidence for their time, so the affected ones go first. */
function shortFirst(jobs: readonly Job[]): Job[] {
  const isShort = ({ seconds }: Job): boolean => seconds <= 20;
  return [...jobs.filter(isShort), ...jobs.filter((job) => !isShort(job))];
}

/** The share of the time that goes to the unaffected tests, however many tests the changes affect. */
const rotatingShare = 0.25;

/** Merges two lists so that, wherever the time ends, `rest` has had about its share and no more. */
function interleaved(affected: readonly Job[], rest: readonly Job[]): Job[] {
  const endsOf = (jobs: readonly Job[], share: number): { job: Job; end: number }[] => {
    let end = 0;
    return jobs.map((job) => {
      end += costOf(job) / share;
      return { job, end };
    });
  };
  const merged = [...endsOf(affected, 1 - rotatingShare), ...endsOf(rest, rotatingShare)];
  return merged.sort((a, b) => a.end - b.end).map(({ job }) => job);
}

export interface Selection {
  /** The jobs that detect the mutants of changed files. They run however long they take. */
  readonly required: readonly Job[];
  /** All other jobs that only `npm test all` always runs, in the order in which they run while there is time. */
  readonly optional: readonly Job[];
}

export function selectForCi({ tests, mutants, searches }: Suite, { files, commit }: Changes): Selection {
  const hasChanged = (path: string): boolean => files.some((file) => `${file}/`.startsWith(`${path}/`));
  const changedMutants = mutants
    .filter(({ patches }) => patches.some(({ file }) => hasChanged(file)))
    .map(({ name }) => name);
  const jobs = { required: [] as Job[], affected: [] as Job[], rest: [] as Job[] };
  for (const test of tests.filter(({ level }) => level === 'all')) {
    const isRequired = test.mutants.some((name) => changedMutants.includes(name) && !searches.includes(name));
    if (isRequired) jobs.required.push(fileJob(test.file));
    else jobs[test.paths.some(hasChanged) ? 'affected' : 'rest'].push(fileJob(test.file));
  }
  jobs.required.push(...searchJobs(searches.filter((name) => changedMutants.includes(name))));
  // A change to the simulation can weaken an oracle, which only the mutants show.
  jobs[hasChanged('sim') ? 'affected' : 'rest'].push(
    ...searchJobs(searches.filter((name) => !changedMutants.includes(name))),
  );
  return {
    required: jobs.required,
    optional: interleaved(shortFirst(rotated(jobs.affected, commit)), rotated(jobs.rest, commit)),
  };
}

/** Divides jobs into parts of about equal duration. The result depends only on the checkout. */
export function divide(jobs: readonly Job[], count: number): Job[][] {
  const parts = Array.from({ length: count }, () => ({ jobs: [] as Job[], cost: 0 }));
  for (const job of jobs.toSorted((a, b) => costOf(b) - costOf(a))) {
    const shortest = parts.reduce((a, b) => (b.cost < a.cost ? b : a));
    shortest.jobs.push(job);
    shortest.cost += costOf(job);
  }
  return parts.map((part) => part.jobs);
}

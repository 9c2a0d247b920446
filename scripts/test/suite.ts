/** The test files and mutants of the checkout, and the jobs that run them. */

import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { posix } from 'node:path';
import { crc32 } from 'node:zlib';
import { ALONE, ALWAYS_IN_CI, IN_PROCESS_FOLDERS, PROMISES, QUICK, SLOW_IN_PROCESS } from './catalog.ts';
import type { Job, Outcome } from './job.ts';

/** Each level runs all that the level before it runs. */
export type Level = 'quick' | 'ci' | 'all';

/** This file runs the mutant searches that `DURE_TEST_MUTANTS` names, so it becomes several jobs. */
export const SEARCHES_FILE = 'test/sim/targeted-search.test.ts';
const searchJobNames = Array.from({ length: 12 }, (_, at) => `mutant searches, set ${at + 1}`);

/** The `seconds` and the `cores` of each job, by its name. */
type Durations = Record<string, readonly [number, number]>;

const durationsFile = new URL('./durations.json', import.meta.url);
const readDurations = (): Durations => JSON.parse(readFileSync(durationsFile, 'utf8'));
const durations = readDurations();
const defaultDuration = [30, 1] as const;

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

/** Fast in-process tests share a job, because many take less time than loading the code under test. */
function sharesProcess(file: string): boolean {
  return IN_PROCESS_FOLDERS.includes(file.split('/')[1]!) && !isListed(file, SLOW_IN_PROCESS);
}

/** Returns the lowest level that always runs the file. */
export function levelOf(file: string): Level {
  if (isListed(file, QUICK)) return 'quick';
  if (sharesProcess(file)) return isListed(file, ALWAYS_IN_CI) ? 'ci' : 'quick';
  return isListed(file, Object.values(PROMISES).flat()) ? 'ci' : 'all';
}

function testJob(name: string, files: readonly string[]): Job {
  const [seconds, cores] = durations[name] ?? defaultDuration;
  return { name, work: { files }, seconds, cores, isAlone: isListed(name, ALONE) };
}

export function isRecorded({ name }: Job): boolean {
  return name in durations;
}

export function fileJob(file: string): Job {
  return testJob(file, [file]);
}

function jobNameOf(file: string): string {
  if (!sharesProcess(file)) return file;
  return `${posix.dirname(file).split('/', 3).join('/')}/, level ${levelOf(file)}`;
}

export function fileJobs(files: readonly string[]): Job[] {
  return [...Map.groupBy(files, jobNameOf)].map(([name, members]) => testJob(name, members));
}

/** The time that a process needs to load the product. */
const loadSeconds = 2;
let jobOfFile: ReadonlyMap<string, Job> | undefined;

/** Like `fileJobs`, for files that may be only a part of their jobs. A job's files are taken to be equally slow. */
export function partialJobs(files: readonly string[]): Job[] {
  const filesOf = ({ work }: Job): readonly string[] => ('files' in work ? work.files : []);
  jobOfFile ??= new Map(fileJobs(testFiles()).flatMap((job) => filesOf(job).map((file) => [file, job])));
  return [...Map.groupBy(files, (file) => jobOfFile!.get(file)!)].map(([whole, members]) => {
    const count = filesOf(whole).length;
    if (members.length === count) return whole;
    const seconds = Math.min(whole.seconds, loadSeconds + (whole.seconds * members.length) / count);
    const name = `${whole.name}, ${members.length} of ${count} files`;
    return { ...whole, name, work: { files: members.toSorted() }, seconds };
  });
}

/** A mutant's name decides its job, so that a new mutant moves no other to another job. */
export async function searchJobs(): Promise<Job[]> {
  // This import loads the whole simulation, which plain `npm test` does not need here.
  const { MUTANT_SEARCHES } = await import('../../sim/search/mutant-search.ts');
  const mutants = MUTANT_SEARCHES.map(({ mutant }) => mutant);
  const sets = Map.groupBy(mutants, (mutant) => searchJobNames[crc32(mutant) % searchJobNames.length]!);
  return [...sets].map(([name, set]) => ({
    ...testJob(name, [SEARCHES_FILE]),
    env: { DURE_TEST_MUTANTS: set.join(',') },
  }));
}

/**
 * Stores the duration and the CPU use of a job, and drops those of jobs that no longer exist. The level `all` lengthens
 * some tests that CI always runs, so it leaves their records unchanged.
 */
export function recordDuration({ job, seconds, cpuSeconds }: Outcome, level: Level): void {
  if ('argv' in job.work) return;
  const isRotating = job.work.files[0] === SEARCHES_FILE || levelOf(job.work.files[0]!) === 'all';
  if (level === 'all' && !isRotating) return;
  const stored = readDurations();
  stored[job.name] = [Math.ceil(seconds), Math.ceil((10 * cpuSeconds) / seconds) / 10];
  const names = [...fileJobs(testFiles()).map(({ name }) => name), ...searchJobNames].sort();
  const lines = names.flatMap((name) => (name in stored ? `  "${name}": [${stored[name]!.join(', ')}]` : []));
  writeFileSync(durationsFile, `{\n${lines.join(',\n')}\n}\n`);
}

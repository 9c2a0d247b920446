/** The steps of a test run at each level. */

import { join, resolve, sep } from 'node:path';
import { recentChanges } from './changes.ts';
import type { Job } from './job.ts';
import { divide, loadSuite, selectForCi } from './selection.ts';
import { fileJob, fileJobs, isInProcess, type Level, levelOf, searchJobs, testFiles } from './suite.ts';

export interface Step {
  readonly name: string;
  readonly jobs: readonly Job[];
  /** If true, a job starts only if it is expected to end within the run's time budget. */
  readonly isOptional?: boolean;
}

/** The `index`th of `count` parts, from 1. */
export interface Part {
  readonly index: number;
  readonly count: number;
}

const node = process.execPath;
const bin = (name: string): string => join('node_modules', '.bin', name);
const command = (name: string, seconds: number, ...argv: string[]): Job => ({
  name,
  seconds,
  work: { argv },
});

/** The compatibility tests are a separate package, so that the root `npm ci` does not fetch their libraries. */
const compat = join('test', 'compat');
const installPrograms = command('third-party programs', 80, node, 'scripts/ensure-tools.ts');
const installCompat = command(
  'compatibility libraries',
  10,
  ...['npm', 'ci', '--prefix', compat, '--prefer-offline', '--no-audit', '--no-fund'],
);

/** Prints the path of the bundled command, from which later jobs start their nodes. */
export const BUNDLE: Job = command('bundle', 8, node, 'scripts/bundle-for-tests.ts');

const staticChecks = [
  command('lint', 20, bin('biome'), 'check', '--error-on-warnings', '.'),
  command('types', 20, bin('tsc'), '--noEmit'),
  command('types of the page', 2, bin('tsc'), '--noEmit', '-p', 'tsconfig.page.json'),
  command('layers', 2, node, 'scripts/check-layers.ts'),
];
const compatTypes = command('types of test/compat', 10, bin('tsc'), '--noEmit', '-p', compat);

const sweepSeeds: Readonly<Record<Level, number>> = { quick: 20, ci: 200, all: 1000 };

function sweep(level: Level): Job {
  const seeds = sweepSeeds[level];
  const argv = [node, 'sim/main.ts', '--seeds', String(seeds), '--ci'];
  // A sweep has its own workers.
  return { ...command(`${seeds} seeds`, seeds * 0.7, ...argv), isAlone: true };
}

/** Longest first, so that no core idles at the end of the step. */
function step(name: string, jobs: readonly Job[]): Step {
  const rank = ({ isAlone }: Job): number => (isAlone ? 1 : 0);
  return { name, jobs: jobs.toSorted((a, b) => rank(a) - rank(b) || b.seconds - a.seconds) };
}

async function stepsOfCi(files: readonly string[]): Promise<Step[]> {
  const changes = recentChanges('.', process.env.DURE_TEST_SINCE);
  console.log(
    changes === undefined
      ? 'This is no git repository, so no test is chosen for recent changes.'
      : `Files changed recently: ${changes.files.length} (DURE_TEST_SINCE=REVISION sets the start).`,
  );
  const { required, optional } = selectForCi(await loadSuite(files), changes ?? { files: [], commit: '' });
  return [
    step('mutants of changed files', required),
    { name: 'tests of changed folders, and a rotating share of the rest', jobs: optional, isOptional: true },
  ];
}

export async function stepsOfLevel(level: Level, part: Part): Promise<Step[]> {
  const files = testFiles();
  const chosen = files.filter((file) => level === 'all' || [level, 'quick'].includes(levelOf(file)));
  const tests = [
    step('in-process tests', fileJobs(chosen.filter(isInProcess))),
    step('process tests', fileJobs(chosen.filter((file) => !isInProcess(file)))),
    step('simulation', [sweep(level)]),
    step('mutant searches', level === 'all' ? searchJobs((await loadSuite(files)).searches) : []),
  ];
  const own = divide(
    tests.flatMap(({ jobs }) => jobs),
    part.count,
  )[part.index - 1]!;
  const checks = level === 'quick' ? staticChecks : [...staticChecks, compatTypes];
  return [
    step('installation', level === 'quick' ? [] : [installPrograms, installCompat]),
    step('static checks and bundle', [...(part.index === 1 ? checks : []), BUNDLE]),
    ...tests.map(({ name, jobs }) => ({ name, jobs: jobs.filter((job) => own.includes(job)) })),
    ...(level === 'ci' ? await stepsOfCi(files) : []),
  ];
}

export function stepsOfFiles(level: Level, files: readonly string[]): Step[] {
  const isIn = (folder: string): boolean =>
    files.some((file) => resolve(file).startsWith(resolve(folder) + sep));
  const startsNodes = [compat, 'test/integration', 'test/released'].some(isIn);
  return [
    step('preparation', [
      ...(level !== 'quick' && isIn(compat) ? [installCompat] : []),
      ...(startsNodes ? [BUNDLE] : []),
    ]),
    step('chosen tests', files.map(fileJob)),
  ];
}

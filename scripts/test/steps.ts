/** The steps of a test run at each level. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { SHARES } from './catalog.ts';
import type { Job } from './job.ts';
import { divideIntoShares } from './rotation.ts';
import { fileJob, fileJobs, type Level, levelOf, partialJobs, searchJobs, testFiles } from './suite.ts';

export interface Step {
  readonly name: string;
  readonly jobs: readonly Job[];
}

/** A part of the level `all`: its sweep, or the `index`th of `count` parts of the other jobs, from 1. */
export type Part = 'sweep' | { readonly index: number; readonly count: number };

const node = process.execPath;
const bin = (name: string): string => join('node_modules', '.bin', name);
const command = (name: string, seconds: number, ...argv: string[]): Job => ({
  name,
  seconds,
  cores: 1,
  work: { argv },
});

/** The compatibility tests are a separate package, so that the root `npm ci` does not fetch their libraries. */
const compat = join('test', 'compat');
const preparing = (job: Job): Job => ({ ...job, isPreparation: true });
const installPrograms = preparing(command('third-party programs', 80, node, 'scripts/ensure-tools.ts'));
const install = (name: string, seconds: number, folder: string): Job =>
  preparing(
    command(name, seconds, 'npm', 'ci', '--prefix', folder, '--prefer-offline', '--no-audit', '--no-fund'),
  );
const installCompat = install('compatibility libraries', 10, compat);
const installOlder = install('dependencies of the releases', 2, join('test', 'released', 'dependencies'));

/** Prints the path of the bundled command, from which later jobs start their nodes. */
export const BUNDLE: Job = preparing(command('bundle', 8, node, 'scripts/bundle-for-tests.ts'));

const staticChecks = [
  command('lint', 20, bin('biome'), 'check', '--error-on-warnings', '.'),
  command('types', 20, bin('tsc'), '--noEmit'),
  command('types of the page', 2, bin('tsc'), '--noEmit', '-p', 'tsconfig.page.json'),
  command('layers', 2, node, 'scripts/check-layers.ts'),
  command('mutants', 1, node, 'scripts/check-mutants.ts'),
];
const compatTypes = command('types of test/compat', 10, bin('tsc'), '--noEmit', '-p', compat);

/** The seeds are always the first ones, so that a run does not meet a rare fault that has nothing to do with its change. */
function sweep(level: 'ci' | 'all'): Job {
  const seeds = level === 'ci' ? 100 : 1000;
  const argv = [node, 'sim/main.ts', '--seeds', String(seeds), '--ci'];
  // A sweep has its own workers, which need half a minute until their code is optimized.
  return { ...command(`${seeds} seeds`, 30 + seeds, ...argv), isAlone: true };
}

/** The workers of a sweep would take longer to warm up than these seeds take in one process, beside the tests. */
const firstSeeds = command('4 seeds', 30, node, 'sim/main.ts', '--seeds', '4');

/** Longest first, so that no core idles at the end of the step. */
function step(name: string, jobs: readonly Job[]): Step {
  const rank = ({ isAlone }: Job): number => (isAlone ? 1 : 0);
  return { name, jobs: jobs.toSorted((a, b) => rank(a) - rank(b) || b.seconds - a.seconds) };
}

/** All tests are one step, so that those that mostly wait run beside those that compute. */
async function testStep(level: Level, run: number): Promise<Step> {
  const jobsOf = (...levels: Level[]): Job[] =>
    fileJobs(testFiles().filter((file) => levels.includes(levelOf(file))));
  if (level === 'quick') return step('tests', [...jobsOf('quick'), firstSeeds]);
  const fixed = jobsOf('quick', 'ci');
  const rotating = [...jobsOf('all'), ...(await searchJobs())];
  if (level === 'all') return step('tests', [...fixed, ...rotating]);
  const share = divideIntoShares(rotating)[run % SHARES]!;
  const name = `mandatory tests, and share ${(run % SHARES) + 1} of ${SHARES} of the others (DURE_CI_RUN=${run})`;
  return step(name, [...fixed, ...share]);
}

/**
 * @param run selects the share of the rotating tests
 * @param part if given, only the steps of this part are returned
 */
export async function stepsOfLevel(level: Level, run: number, part?: Part): Promise<Step[]> {
  const isQuick = level === 'quick';
  const simulation = isQuick ? [] : [step('simulation', [sweep(level)])];
  if (part === 'sweep') return simulation;
  const hasChecks = part === undefined || part.index === 1;
  // The checks use the core that the installation leaves idle. Only the types of test/compat must wait for it.
  const prepared = step(hasChecks ? 'preparation and static checks' : 'preparation', [
    ...(isQuick ? [] : [installPrograms, installCompat]),
    installOlder,
    BUNDLE,
    ...(hasChecks ? staticChecks : []),
  ]);
  const lateChecks = hasChecks && !isQuick ? [compatTypes] : [];
  const tests = await testStep(level, run);
  if (part === undefined) return [prepared, step(tests.name, [...tests.jobs, ...lateChecks]), ...simulation];
  // The parts must not depend on the durations, because an earlier part may have recorded new ones.
  const names = tests.jobs.map(({ name }) => name).sort();
  const own = tests.jobs.filter(({ name }) => names.indexOf(name) % part.count === part.index - 1);
  const name = `tests, part ${part.index} of ${part.count} (npm test all sweep runs the sweep)`;
  return [prepared, step(name, [...own, ...lateChecks])];
}

function preparationOf(level: Level, files: readonly string[]): Step {
  const isIn = (folder: string): boolean => files.some((file) => file.startsWith(`${folder}/`));
  const needsLibraries = isIn(compat) && (level !== 'quick' || !existsSync(join(compat, 'node_modules')));
  const startsNodes = [compat, 'test/integration', 'test/released'].some(isIn);
  return step('preparation', [
    ...(needsLibraries ? [installCompat] : []),
    ...(startsNodes ? [installOlder, BUNDLE] : []),
  ]);
}

/** Each file gets a process of its own. */
export function stepsOfFiles(level: Level, files: readonly string[]): Step[] {
  return [preparationOf(level, files), step('chosen tests', files.map(fileJob))];
}

/** The files share processes as they do in a full run. */
export function stepsOfSelection(level: Level, files: readonly string[]): Step[] {
  return [preparationOf(level, files), step('affected tests', partialJobs(files))];
}

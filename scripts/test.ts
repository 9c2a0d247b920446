/**
 * `npm test`: runs the checks and tests of one level, or chosen files. docs/internals/testing.md describes the levels, and
 * `scripts/test/catalog.ts` assigns the tests to them.
 *
 * Every step runs even if an earlier one failed. The output of a job appears only if it fails, unless files were chosen.
 * The last line is `N passed, N failed`. Exit codes: 0 passed, 1 failed, 2 invalid arguments.
 */

import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { type Job, killJobs, type Outcome, runJob } from './test/job.ts';
import { runPool } from './test/pool.ts';
import { BUNDLE, type Part, type Step, stepsOfFiles, stepsOfLevel } from './test/steps.ts';
import { type Level, recordDurations } from './test/suite.ts';
import { Summary } from './test/summary.ts';

// The arguments are positional, because npm would consume flags.
const usage = `npm test                the quick level
npm test ci             what CI runs
npm test all [2/4]      everything, or one of several parts
npm test [all] FILE…    only these files; with "all", at full length, and a missing program is a failure`;

/** No optional job starts that is expected to end later. That leaves CI time for `npm ci`, and for a job that runs long. */
const budgetSeconds = 16.5 * 60;

function exitWithUsage(problem: string): never {
  console.error(`npm test: ${problem}\n\n${usage}`);
  process.exit(2);
}

function readArguments([...words]: readonly string[]): { level: Level; part: Part; files: string[] } {
  const level = words[0] === 'ci' || words[0] === 'all' ? (words.shift() as Level) : 'quick';
  const fraction = level === 'all' && words.length === 1 ? /^(\d{1,3})\/(\d{1,3})$/.exec(words[0]!) : null;
  if (fraction !== null) {
    const part = { index: Number(fraction[1]), count: Number(fraction[2]) };
    if (part.index < 1 || part.index > part.count) exitWithUsage(`there is no part ${words[0]}`);
    return { level, part, files: [] };
  }
  for (const file of words) if (!existsSync(file)) exitWithUsage(`there is no file ${file}`);
  return { level, part: { index: 1, count: 1 }, files: words.map((file) => relative('.', file)) };
}

const { level, part, files } = readArguments(process.argv.slice(2));
const planned = files.length > 0 ? stepsOfFiles(level, files) : await stepsOfLevel(level, part);
const steps = planned.filter(({ jobs }) => jobs.length > 0);

const scratch = mkdtempSync(join(tmpdir(), 'dure-npm-test-'));
process.once('exit', () => {
  killJobs();
  rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
});
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => process.exit(130));

const seed = process.env.DURE_TEST_SEED ?? '1';
const env: NodeJS.ProcessEnv = {
  ...process.env,
  // Hundreds of processes load the same files. With a shared cache, each file is stripped and compiled once.
  NODE_COMPILE_CACHE: join(scratch, 'compiled'),
  DURE_TEST_SEED: seed,
  DURE_TEST_LEVEL: level,
  // Some tests start this runner themselves.
  DURE_TEST_RECORD: undefined,
};
const summary = new Summary(level !== 'quick');
const elapsedSeconds = (): number => performance.now() / 1000;

/** Returns how many times longer than recorded the test files of this run have taken. */
function slowness(): number {
  const tests = summary.outcomes.filter(({ job }) => 'files' in job.work);
  const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 1);
  return sum(tests.map(({ seconds }) => seconds)) / sum(tests.map(({ job }) => job.seconds));
}

async function runStep({ name, jobs, isOptional }: Step): Promise<void> {
  const startedAt = elapsedSeconds();
  const outcomes: Outcome[] = [];
  const running = new Set<string>();
  const progress = setInterval(() => {
    console.log(`  … ${Math.round(elapsedSeconds())} s elapsed; running ${[...running].join(', ')}`);
  }, 60_000);
  const run = async (job: Job): Promise<void> => {
    running.add(job.name);
    const showsOutput = files.length === 1 && files.includes(job.name);
    const outcome = await runJob(job, { scratch, env, showsOutput });
    running.delete(job.name);
    outcomes.push(outcome);
    const hasFailed = summary.failedIn([outcome]) > 0;
    if (hasFailed || files.includes(job.name)) process.stdout.write(outcome.output);
    if (job === BUNDLE && !hasFailed) env.DURE_TEST_CLI = outcome.output.trim().split('\n').at(-1);
    console.log(summary.line(job.name, outcome.seconds, [outcome]));
  };
  const fits = (job: Job): boolean => elapsedSeconds() + job.seconds * slowness() <= budgetSeconds;
  const leftOut = await runPool(jobs, run, isOptional ? fits : undefined);
  clearInterval(progress);
  summary.add({ name, seconds: elapsedSeconds() - startedAt, outcomes, leftOut });
}

for (const [at, step] of steps.entries()) {
  console.log(`\n[${at + 1}/${steps.length}] ${step.name}`);
  await runStep(step);
}
if (process.env.DURE_TEST_RECORD !== undefined) recordDurations(summary.outcomes);
console.log(`\n${summary.format(elapsedSeconds(), seed)}`);
process.exitCode = summary.failedIn(summary.outcomes) === 0 ? 0 : 1;

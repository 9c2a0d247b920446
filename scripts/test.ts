/**
 * `npm test`: runs the checks and tests of one level, or chosen files. docs/internals/testing.md describes the levels, and
 * `scripts/test/catalog.ts` assigns the tests to them.
 *
 * Every step runs even if an earlier one failed. The output of a job appears only if it fails, unless files were chosen.
 * The last line is `N passed, N failed`. Exit codes: 0 passed, 1 failed, 2 invalid arguments.
 */

import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { readChange, selectTests } from './test/changed.ts';
import { type Job, killJobs, type Outcome, runJob } from './test/job.ts';
import { expectedSeconds, runPool } from './test/pool.ts';
import { runNumberOf } from './test/rotation.ts';
import { BUNDLE, type Part, type Step, stepsOfFiles, stepsOfLevel, stepsOfSelection } from './test/steps.ts';
import { type Level, recordDuration } from './test/suite.ts';
import { Summary } from './test/summary.ts';

// The arguments are positional, because npm would consume flags.
const usage = `npm test                the quick level
npm test ci             what CI runs
npm test all            everything
npm test all 2/4        one of several parts of everything but the sweep
npm test all sweep      the sweep
npm test [all] FILE…    only these files; with "all", at full length, and a missing program is a failure
npm test changed [REF]  the tests nearest to the changes since REF (default: HEAD), within DURE_TEST_BUDGET seconds
npm test all changed [REF]  every test that those changes can affect`;

const defaultBudgetSeconds = 75;

function exitWithUsage(problem: string): never {
  console.error(`npm test: ${problem}\n\n${usage}`);
  process.exit(2);
}

function readArguments([...words]: readonly string[]): {
  level: Level;
  part?: Part;
  ref?: string;
  files: string[];
} {
  const level = words[0] === 'ci' || words[0] === 'all' ? (words.shift() as Level) : 'quick';
  if (level !== 'ci' && words[0] === 'changed' && words.length <= 2)
    return { level, ref: words[1] ?? 'HEAD', files: [] };
  if (level === 'all' && words.join(' ') === 'sweep') return { level, part: 'sweep', files: [] };
  const fraction = level === 'all' && words.length === 1 ? /^(\d{1,3})\/(\d{1,3})$/.exec(words[0]!) : null;
  if (fraction !== null) {
    const part = { index: Number(fraction[1]), count: Number(fraction[2]) };
    if (part.index < 1 || part.index > part.count) exitWithUsage(`there is no part ${words[0]}`);
    return { level, part, files: [] };
  }
  for (const file of words) if (!existsSync(file)) exitWithUsage(`there is no file ${file}`);
  return { level, files: words.map((file) => relative('.', file)) };
}

/** Returns the steps to run, and lines to print before and after them. */
function planOfChange(level: Level, ref: string): { planned: Step[]; report: string[] } {
  const budget = process.env.DURE_TEST_BUDGET ?? String(defaultBudgetSeconds);
  if (!/^\d+$/.test(budget)) exitWithUsage(`DURE_TEST_BUDGET=${budget}: expected a whole number of seconds`);
  let change: ReturnType<typeof readChange>;
  try {
    change = readChange('.', ref);
  } catch (error) {
    exitWithUsage(`cannot compare with ${ref}: ${(error as Error).message.trim()}`);
  }
  const { files, report } = selectTests(
    change,
    ref,
    level === 'all' ? Number.POSITIVE_INFINITY : Number(budget),
  );
  return { planned: stepsOfSelection(level, files), report };
}

const { level, part, ref, files } = readArguments(process.argv.slice(2));
const change = ref === undefined ? undefined : planOfChange(level, ref);
const planned =
  change?.planned ??
  (files.length > 0
    ? stepsOfFiles(level, files)
    : await stepsOfLevel(level, runNumberOf('.', process.env.DURE_CI_RUN), part));
for (const line of change?.report ?? []) console.log(line);

/** The file that lists the jobs that have passed, one name in each line. A resumed run skips them. */
const resumeFile = process.env.DURE_TEST_RESUME;
const passed =
  resumeFile !== undefined && existsSync(resumeFile) ? readFileSync(resumeFile, 'utf8').split('\n') : [];
const steps = planned.flatMap((step) => {
  const jobs = step.jobs.filter(({ name, isPreparation }) => isPreparation || !passed.includes(name));
  const skipped = step.jobs.length - jobs.length;
  const name = skipped === 0 ? step.name : `${step.name}, without ${skipped} that passed earlier`;
  return step.jobs.length === 0 ? [] : { name, jobs };
});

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
  DURE_TEST_RESUME: undefined,
  DURE_TEST_BUDGET: undefined,
};
const summary = new Summary(level);
const elapsedSeconds = (): number => performance.now() / 1000;

async function runStep({ name, jobs }: Step): Promise<void> {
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
    if (hasFailed) return console.log(summary.replay(outcome, seed));
    if (resumeFile !== undefined) appendFileSync(resumeFile, `${job.name}\n`);
    if (process.env.DURE_TEST_RECORD !== undefined) recordDuration(outcome, level);
  };
  await runPool(jobs, run);
  clearInterval(progress);
  summary.add({ name, seconds: elapsedSeconds() - startedAt, outcomes });
}

for (const [at, step] of steps.entries()) {
  console.log(
    `\n[${at + 1}/${steps.length}] ${step.name}: about ${Math.round(expectedSeconds(step.jobs))} s`,
  );
  await runStep(step);
}
console.log(`\n${summary.format(elapsedSeconds(), seed, change?.report)}`);
process.exitCode = summary.failedIn(summary.outcomes) === 0 ? 0 : 1;

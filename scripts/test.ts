/**
 * `npm test`: what a change must pass, in one command: lint, types, layers, unit tests, integration tests with real
 * processes, and simulated runs. It is made to end within eight minutes on two cores, so what takes longer is left to
 *
 *   npm test all        everything there is, which CI runs; it installs the third-party programs that some tests need,
 *                       and fails if one is missing, where plain `npm test` only lists the skipped tests
 *   npm test FILE…      these test files and nothing else
 *   npm test all FILE…  the same, but a test that is skipped for a missing program fails
 *
 * All that is random in tests follows from one seed, `DURE_TEST_SEED` (test/support/seed.ts). Each step is a process of
 * its own with a line about how it went; every step runs, whatever the ones before it said. A step that cannot run has
 * failed. The last line says `N passed, N failed`.
 */

import { spawn } from 'node:child_process';
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { dirname, join, resolve, sep } from 'node:path';
import { pathToFileURL } from 'node:url';

const startedAt = performance.now();
/** A word and no flag: npm would take a flag for one of its own. */
const isAll = process.argv[2] === 'all';
const chosen = process.argv.slice(isAll ? 3 : 2);
/** All steps together, milliseconds: a test run that hangs is a failure like any other. A busy machine takes its time. */
const deadlineMs = (isAll ? 80 : 40) * 60_000;
/** One test; to end what hangs, too. */
const testMaxMs = 15 * 60_000;
const seed = process.env.DURE_TEST_SEED ?? '1';
const scratch = mkdtempSync(join(tmpdir(), 'dure-npm-test-'));

/** Hundreds of processes load the same files: each strips the types of a file, and compiles it, once for all. */
const env = { ...process.env, NODE_COMPILE_CACHE: join(scratch, 'compiled'), DURE_TEST_SEED: seed };

interface Step {
  readonly name: string;
  readonly argv: readonly string[];
  /** Where `node --test` writes its second report, to be counted. */
  readonly report?: string;
  /** A time limit of its own, milliseconds. */
  readonly maxMs?: number;
}

interface Tally {
  passed: number;
  failed: number;
  skipped: string[];
}

const bin = (name: string): string => join('node_modules', '.bin', name);
const node = process.execPath;

function testStep(name: string, files: readonly string[], concurrency: number): Step {
  const report = join(scratch, `${name.replaceAll(' ', '-')}.tap`);
  const reporters = [
    '--test-reporter=spec',
    '--test-reporter-destination=stdout',
    '--test-reporter=tap',
    `--test-reporter-destination=${report}`,
  ];
  const options = [`--test-concurrency=${concurrency}`, `--test-timeout=${testMaxMs}`, ...reporters];
  const imports = ['--import', './test/support/seed.ts', '--import', './test/support/end.ts'];
  return { name, argv: [node, ...imports, '--test', ...options, ...files], report };
}

/**
 * A file a folder, which brings the test files of that folder into one process: to load the code under test takes most of
 * them longer than to test it.
 */
function grouped(files: readonly string[]): string[] {
  const groups = new Map<string, string>();
  for (const file of files) {
    const name = dirname(file).split(sep).slice(0, 3).join('-');
    groups.set(name, `${groups.get(name) ?? ''}import ${JSON.stringify(pathToFileURL(resolve(file)))};\n`);
  }
  return [...groups].map(([name, text]) => {
    const group = join(scratch, `${name}.mjs`);
    writeFileSync(group, text);
    return group;
  });
}

/** Minutes of work, or what few changes can break: for `npm test all`. A test that is not named here runs each time. */
const long = [
  join('test', 'sim', 'targeted-search.test.ts'),
  join('test', 'sim', 'ordinary-plans.test.ts'),
  join('test', 'sim', 'simulation.test.ts'),
  join('test', 'unit', 'resp', 'fuzz.test.ts'),
  join('test', 'released', 'halfway.test.ts'),
  join('test', 'released', 'simulated.test.ts'),
  join('test', 'released', 'to-tls.test.ts'),
  join('test', 'released', 'upgrade.test.ts'),
  ...[
    'autoscale',
    'bin',
    'churn',
    'client-guide',
    'client-partition',
    'clocks',
    'cluster-clients',
    'embedding-guide',
    'examples',
    'grow',
    'handoff',
    'helm-upgrade',
    'jobs',
    'kill-five',
    'kubernetes',
    'lost-disk',
    'nemesis',
    'package',
    'presets',
    'pubsub-differential',
    'redis-differential',
    'registers',
    'scripts-differential',
    'tls-required',
    'tours',
    'zones',
  ].map((name) => join('test', 'integration', `${name}.test.ts`)),
];

/** Integration tests whose load takes the whole machine, or that judge how long something takes: nothing runs beside them. */
const alone = ['autoscale', 'churn', 'cluster-clients', 'drain', 'kill', 'kill-five', 'kubernetes'].map(
  (name) => join('test', 'integration', `${name}.test.ts`),
);

function stepsOf(all: readonly string[]): Step[] {
  const unit = all.filter((file) => ['unit', 'property', 'sim'].includes(file.split(sep)[1]!));
  const integration = all.filter((file) => !unit.includes(file));
  const others = integration.filter((file) => !alone.includes(file));
  const single = integration.filter((file) => alone.includes(file));
  return [
    ...(isAll
      ? [{ name: 'third-party programs', argv: [node, 'scripts/ensure-tools.ts'], maxMs: 10 * 60_000 }]
      : []),
    { name: 'lint', argv: [bin('biome'), 'check', '--error-on-warnings', '.'] },
    { name: 'types', argv: [bin('tsc'), '--noEmit'] },
    { name: 'types of the page', argv: [bin('tsc'), '--noEmit', '-p', 'tsconfig.page.json'] },
    { name: 'layers', argv: [node, 'scripts/check-layers.ts'] },
    testStep('unit tests', grouped(unit), Math.max(2, availableParallelism())),
    // Each of these files runs whole clusters, which share the cores.
    testStep('integration tests', others, 2),
    ...(single.length === 0 ? [] : [testStep('integration tests, alone', single, 1)]),
    { name: 'simulation', argv: [node, 'sim/main.ts', '--seeds', isAll ? '500' : '150', '--ci'] },
  ];
}

const every = globSync('test/**/*.test.ts').sort();
const steps: readonly Step[] =
  chosen.length > 0
    ? [testStep('chosen tests', chosen, 2)]
    : stepsOf(isAll ? every : every.filter((file) => !long.includes(file)));

/** Runs a step to its end or to the deadline. @returns whether it ended with exit code 0. */
function run(step: Step): Promise<boolean> {
  return new Promise((done) => {
    // A group of its own, so that what it started ends with it.
    const child = spawn(step.argv[0]!, step.argv.slice(1), { stdio: 'inherit', detached: true, env });
    const left = step.maxMs ?? deadlineMs - (performance.now() - startedAt);
    const timer = setTimeout(
      () => {
        console.log(`${step.name}: not done when its time was up`);
        endGroup(child.pid);
      },
      Math.max(1000, left),
    );
    // Whoever looks at a long run is to see that it goes on.
    const minutes = setInterval(() => console.log(`  … ${step.name}, ${seconds(startedAt)} in all`), 60_000);
    const forward = (): void => {
      endGroup(child.pid);
      rmSync(scratch, { recursive: true, force: true });
      process.exit(130);
    };
    process.once('SIGINT', forward);
    process.once('SIGTERM', forward);
    child.once('error', (error) => {
      console.log(`${step.name}: ${error.message}`);
      finish(false);
    });
    child.once('exit', (code) => finish(code === 0));
    const finish = (good: boolean): void => {
      clearTimeout(timer);
      clearInterval(minutes);
      process.off('SIGINT', forward);
      process.off('SIGTERM', forward);
      done(good);
    };
  });
}

function endGroup(pid: number | undefined): void {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL');
  } catch {
    // It has ended already.
  }
}

/** Matches the reason of a test that was skipped for a missing program, and not for a limit of this machine. */
const missingProgram = /not installed|no redis-py|no npm/i;

/** Counts a report of `node --test`: its tests, not its suites. */
function count(report: string, good: boolean, tally: Tally): string {
  let text = '';
  try {
    text = readFileSync(report, 'utf8');
  } catch {
    // The step died before it wrote one.
  }
  const figure = (name: string): number => Number(new RegExp(`^# ${name} (\\d+)`, 'm').exec(text)?.[1] ?? 0);
  const passed = figure('pass');
  let failed = figure('fail') + figure('cancelled');
  // A step that failed without a failed test (a crash, a missing file) still counts.
  if (!good && failed === 0) failed = 1;
  if (good && passed === 0) failed = 1;
  for (const [, name, reason] of text.matchAll(/^\s*ok \d+ - (.*) # SKIP(.*)$/gm)) {
    const isFailure = isAll && missingProgram.test(reason!);
    if (isFailure) failed += 1;
    tally.skipped.push(`${name}:${reason}${isFailure ? ' (counted as FAILED)' : ''}`);
  }
  tally.passed += passed;
  tally.failed += failed;
  return `${passed} passed, ${failed} failed`;
}

const seconds = (from: number): string => `${((performance.now() - from) / 1000).toFixed(1)} s`;

const tally: Tally = { passed: 0, failed: 0, skipped: [] };
const lines: string[] = [];
for (const [i, step] of steps.entries()) {
  console.log(`\n[${i + 1}/${steps.length}] ${step.name}`);
  const from = performance.now();
  const good = await run(step);
  let words = good ? 'passed' : 'FAILED';
  if (step.report !== undefined) {
    const before = tally.failed;
    words = count(step.report, good, tally);
    words = `${tally.failed > before ? 'FAILED' : 'passed'} (${words})`;
  } else if (good) tally.passed += 1;
  else tally.failed += 1;
  lines.push(`  ${step.name.padEnd(26)} ${words}, ${seconds(from)}`);
  console.log(lines.at(-1)!.trim());
}

rmSync(scratch, { recursive: true, force: true });
console.log(`\nTotal time ${seconds(startedAt)}, seed ${seed} (DURE_TEST_SEED takes another)`);
console.log(lines.join('\n'));
for (const skipped of tally.skipped) console.log(`  skipped: ${skipped}`);
console.log(`${tally.passed} passed, ${tally.failed} failed`);
process.exitCode = tally.failed === 0 ? 0 : 1;

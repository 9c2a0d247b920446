/**
 * `npm test`: the checks that every change must pass: lint, types, layers, unit tests, integration tests with real
 * processes, and simulation runs.
 *
 *   npm test all        everything, as in CI: adds the slow tests and the compatibility tests (test/compat/), and
 *                       installs the programs and packages that they need. A test that is skipped for a missing
 *                       program counts as failed; plain `npm test` only lists it.
 *   npm test FILE…      only these test files
 *   npm test all FILE…  the same, but skips for missing programs fail, and test/compat/ is installed if a file is in it
 *
 * All randomness in tests derives from one seed, `DURE_TEST_SEED` (test/support/seed.ts). Each step is a separate
 * process, and runs even if an earlier step failed. A step that cannot start counts as failed. The last line of output
 * is `N passed, N failed`.
 */

import { spawn } from 'node:child_process';
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { dirname, join, resolve, sep } from 'node:path';
import { pathToFileURL } from 'node:url';

const startedAt = performance.now();
/** A positional argument, because npm would consume a flag. */
const isAll = process.argv[2] === 'all';
const chosen = process.argv.slice(isAll ? 3 : 2);
/** Time limit for all steps together, so that a hung run fails. It is generous, to allow for busy machines. */
const deadlineMs = (isAll ? 88 : 40) * 60_000;
/** Time limit for a single test. */
const testMaxMs = 15 * 60_000;
const seed = process.env.DURE_TEST_SEED ?? '1';
const scratch = mkdtempSync(join(tmpdir(), 'dure-npm-test-'));

/** Hundreds of processes load the same files; with a shared cache each file is stripped and compiled once. */
const env = { ...process.env, NODE_COMPILE_CACHE: join(scratch, 'compiled'), DURE_TEST_SEED: seed };

interface Step {
  readonly name: string;
  readonly argv: readonly string[];
  /** The TAP report of `node --test`, from which results are counted. */
  readonly report?: string;
  /** Overrides the time that is left until the overall deadline. */
  readonly maxMs?: number;
}

interface Totals {
  passed: number;
  failed: number;
  skipped: string[];
  /** The name and error of each failed test. */
  failures: string[];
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
 * Writes one entry file per folder, so that the folder's tests share a process. For most test files, loading the code
 * under test takes longer than running the tests.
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

const testFiles = (names: readonly string[]): string[] =>
  names.map((name) => join('test', `${name}.test.ts`));

/** In-process tests that take long and that few changes can break. Only `npm test all` runs them. */
const slowUnitTests = testFiles([
  'property/backups',
  'property/http',
  'property/large-collections',
  'property/pages',
  'property/strict-model',
  'sim/backups',
  'sim/caches',
  'sim/eviction',
  'sim/memory-cache',
  'sim/overload',
  'sim/scale',
  'sim/scenarios',
  'sim/simulation',
  'sim/sites',
  'sim/targeted-search',
  'unit/commands/load',
  'unit/deploy/helm',
  'unit/deploy/install',
  'unit/engine/memory',
  'unit/engine/model',
  'unit/node/clean-up',
  'unit/node/large-values',
  'unit/node/long-names',
  'unit/node/merge-rules',
  'unit/node/siblings-limits',
  'unit/node/vector-pruning',
  'unit/resp/fuzz',
  'unit/scripts/membership-table',
]);

/**
 * The tests with real processes that plain `npm test` runs: about one for each area. Starting clusters
 * dominates the duration, so a new process test runs only in `npm test all` unless it is listed here.
 */
const quickProcessTests = testFiles([
  'integration/client',
  'integration/clients',
  'integration/http',
  'integration/migrate',
  'integration/monitoring',

  'integration/repair',
  'integration/scripts',
  'integration/start',
  'integration/status',
  'integration/streams',
  'integration/tls',
  'integration/tutorial',
  'released/surface',
]);

const isInProcess = (file: string): boolean => ['unit', 'property', 'sim'].includes(file.split(sep)[1]!);
const isQuick = (file: string): boolean =>
  isInProcess(file) ? !slowUnitTests.includes(file) : quickProcessTests.includes(file);

/** Integration tests that saturate the machine or assert on timing. They run one at a time. */
const alone = testFiles([
  'compat/workers',
  'integration/autoscale',
  'integration/churn',
  'integration/cluster-clients',
  'integration/drain',
  'integration/eviction',
  'integration/examples',
  'integration/handoff',
  'integration/kill',
  'integration/kill-five',
  'integration/kubernetes',
  'integration/lost-disk',
  'integration/nemesis',
  'integration/overload',
  'integration/sites',
]);

/** The compatibility tests are a separate package, so that the root `npm ci` does not fetch their libraries. */
const compat = join('test', 'compat');
const isCompat = (file: string): boolean => resolve(file).startsWith(resolve(compat) + sep);
const installCompat: Step = {
  name: 'compatibility libraries',
  argv: ['npm', 'ci', '--prefix', compat, '--prefer-offline', '--no-audit', '--no-fund'],
  maxMs: 10 * 60_000,
};

function stepsOf(all: readonly string[]): Step[] {
  const unit = all.filter(isInProcess);
  const integration = all.filter((file) => !unit.includes(file));
  const others = integration.filter((file) => !alone.includes(file));
  const single = integration.filter((file) => alone.includes(file));
  return [
    ...(isAll
      ? [
          { name: 'third-party programs', argv: [node, 'scripts/ensure-tools.ts'], maxMs: 10 * 60_000 },
          installCompat,
        ]
      : []),
    { name: 'lint', argv: [bin('biome'), 'check', '--error-on-warnings', '.'] },
    { name: 'types', argv: [bin('tsc'), '--noEmit'] },
    { name: 'types of the page', argv: [bin('tsc'), '--noEmit', '-p', 'tsconfig.page.json'] },
    ...(isAll ? [{ name: 'types of test/compat', argv: [bin('tsc'), '--noEmit', '-p', compat] }] : []),
    { name: 'layers', argv: [node, 'scripts/check-layers.ts'] },
    testStep('unit tests', grouped(unit), Math.max(2, availableParallelism())),
    // Each of these files runs whole clusters, which share the cores.
    testStep('integration tests', others, 2),
    ...(single.length === 0 ? [] : [testStep('integration tests, alone', single, 1)]),
    { name: 'simulation', argv: [node, 'sim/main.ts', '--seeds', isAll ? '500' : '80', '--ci'] },
  ];
}

const every = globSync('test/**/*.test.ts', { exclude: ['**/node_modules'] }).sort();
for (const file of [...slowUnitTests, ...quickProcessTests, ...alone]) {
  if (chosen.length === 0 && !every.includes(file))
    throw new Error(`scripts/test.ts lists ${file}, which does not exist`);
}
const steps: readonly Step[] =
  chosen.length > 0
    ? [...(isAll && chosen.some(isCompat) ? [installCompat] : []), testStep('chosen tests', chosen, 2)]
    : stepsOf(isAll ? every : every.filter(isQuick));

/** Runs a step until it exits or times out. Resolves to true if its exit code is 0. */
function run(step: Step): Promise<boolean> {
  return new Promise((done) => {
    // A separate process group, so that its descendants can be killed with it.
    const child = spawn(step.argv[0]!, step.argv.slice(1), { stdio: 'inherit', detached: true, env });
    const left = step.maxMs ?? deadlineMs - (performance.now() - startedAt);
    const timer = setTimeout(
      () => {
        console.log(`${step.name}: timed out`);
        endGroup(child.pid);
      },
      Math.max(1000, left),
    );
    // Shows progress during long steps.
    const minutes = setInterval(() => console.log(`  … ${step.name}, ${seconds(startedAt)} elapsed`), 60_000);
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
    // The group has already exited.
  }
}

/** Matches the reason of a test that was skipped for a missing program, and not for a limit of this machine. */
const missingProgram = /not installed|no redis-py|no npm/i;

/** The summary repeats the errors of so many failed tests, because a CI service may keep only the end of the output. */
const repeated = { failuresMax: 5, linesMax: 20 } as const;

/**
 * Returns the name and the beginning of the error of each failed test in a TAP report. An error after the end of its test
 * fails the file with no more than "test failed", and is described in a comment, so those come first.
 */
function failuresIn(report: string): string[] {
  const late = report.match(/(?<=^ *# Error: ).* asynchronous activity .*/gm) ?? [];
  const failed = [...report.matchAll(/^( *)not ok \d+ - (.*)\n([\s\S]*?)\n\1 {2}\.\.\.$/gm)]
    .filter(([, , , details]) => !details!.includes("failureType: 'subtestsFailed'"))
    .map(([, , name, details]) => {
      const error = details!.slice(details!.search(/^ *error:/m)).split('\n', repeated.linesMax);
      return [name, ...error.map((line) => line.slice(0, 300))].join('\n');
    });
  return [...late, ...failed];
}

/** Adds the tests (not the suites) of a TAP report to the totals, and returns a summary. */
function count(report: string, good: boolean, totals: Totals): string {
  let text = '';
  try {
    text = readFileSync(report, 'utf8');
  } catch {
    // The step died before writing its report.
  }
  const countOf = (name: string): number => Number(new RegExp(`^# ${name} (\\d+)`, 'm').exec(text)?.[1] ?? 0);
  const passed = countOf('pass');
  let failed = countOf('fail') + countOf('cancelled');
  // A step that failed without a failed test (a crash, a missing file) still counts.
  if (!good && failed === 0) failed = 1;
  if (good && passed === 0) failed = 1;
  for (const [, name, reason] of text.matchAll(/^\s*ok \d+ - (.*) # SKIP(.*)$/gm)) {
    const isFailure = isAll && missingProgram.test(reason!);
    if (isFailure) failed += 1;
    totals.skipped.push(`${name}:${reason}${isFailure ? ' (counted as FAILED)' : ''}`);
  }
  totals.failures.push(...failuresIn(text));
  totals.passed += passed;
  totals.failed += failed;
  return `${passed} passed, ${failed} failed`;
}

const seconds = (from: number): string => `${((performance.now() - from) / 1000).toFixed(1)} s`;

const totals: Totals = { passed: 0, failed: 0, skipped: [], failures: [] };
const lines: string[] = [];
for (const [i, step] of steps.entries()) {
  console.log(`\n[${i + 1}/${steps.length}] ${step.name}`);
  const from = performance.now();
  const good = await run(step);
  let summary = good ? 'passed' : 'FAILED';
  if (step.report !== undefined) {
    const before = totals.failed;
    summary = count(step.report, good, totals);
    summary = `${totals.failed > before ? 'FAILED' : 'passed'} (${summary})`;
  } else if (good) totals.passed += 1;
  else totals.failed += 1;
  lines.push(`  ${step.name.padEnd(26)} ${summary}, ${seconds(from)}`);
  console.log(lines.at(-1)!.trim());
}

rmSync(scratch, { recursive: true, force: true });
console.log(`\nTotal time ${seconds(startedAt)}, seed ${seed} (set DURE_TEST_SEED to change it)`);
console.log(lines.join('\n'));
for (const skipped of totals.skipped) console.log(`  skipped: ${skipped}`);
for (const failure of totals.failures.slice(0, repeated.failuresMax)) console.log(`  failed: ${failure}`);
console.log(`${totals.passed} passed, ${totals.failed} failed`);
process.exitCode = totals.failed === 0 ? 0 : 1;

/** Counts the results of a test run, and formats its summary. */

import type { Outcome } from './job.ts';
import type { Result } from './reporter.ts';
import type { Level } from './suite.ts';

export interface FinishedStep {
  readonly name: string;
  readonly seconds: number;
  readonly outcomes: readonly Outcome[];
}

/** Matches the reason of a test that was skipped for a missing program, and not for a limit of this machine. */
const missingProgram = /not installed|no redis-py|no npm/i;
const slowestMax = 15;
/** The summary repeats so many errors, because a CI service may keep only the end of the output. */
const failuresMax = 5;

const formatSeconds = (seconds: number): string => `${seconds.toFixed(1)} s`;

function textsOf(outcomes: readonly Outcome[], kind: Exclude<Result['kind'], 'passed' | 'time'>): string[] {
  return outcomes.flatMap(({ results }) =>
    results.flatMap((result) => (result.kind === kind ? result.text : [])),
  );
}

/** Returns the duration of each test file. Files that share a process are not charged for loading their imports. */
function fileDurations({ job, seconds, results }: Outcome): [string, number][] {
  if (!('files' in job.work)) return [];
  if (job.work.files.length === 1) return [[job.name, seconds]];
  const sums = new Map<string, number>();
  for (const result of results)
    if (result.kind === 'time') sums.set(result.file, (sums.get(result.file) ?? 0) + result.seconds);
  return [...sums];
}

export class Summary {
  readonly #steps: FinishedStep[] = [];
  readonly #level: Level;

  /** @param level above `quick`, a test that is skipped for a missing program counts as failed */
  constructor(level: Level) {
    this.#level = level;
  }

  add(step: FinishedStep): void {
    this.#steps.push(step);
  }

  get outcomes(): readonly Outcome[] {
    return this.#steps.flatMap(({ outcomes }) => outcomes);
  }

  #isFailedSkip(reason: string): boolean {
    return this.#level !== 'quick' && missingProgram.test(reason);
  }

  failedIn(outcomes: readonly Outcome[]): number {
    const skips = textsOf(outcomes, 'skipped').filter((reason) => this.#isFailedSkip(reason));
    return textsOf(outcomes, 'failed').length + skips.length;
  }

  #counts(outcomes: readonly Outcome[]): string {
    const passed = outcomes.flatMap(({ results }) => results.filter(({ kind }) => kind === 'passed'));
    return `${passed.length} passed, ${this.failedIn(outcomes)} failed`;
  }

  /** Returns one line with the verdict, the duration and the counts of a job or step. */
  line(name: string, seconds: number, outcomes: readonly Outcome[]): string {
    const verdict = this.failedIn(outcomes) === 0 ? 'ok' : 'FAILED';
    return `  ${verdict.padEnd(6)} ${formatSeconds(seconds).padStart(8)}  ${name} (${this.#counts(outcomes)})`;
  }

  /** Returns a line with the command that runs a job again. */
  replay({ job: { work, env } }: Outcome, seed: string): string {
    if ('argv' in work) return `  replay: ${work.argv.join(' ').replace(process.execPath, 'node')}`;
    const variables = Object.entries({ DURE_TEST_SEED: seed, ...env }).map((entry) => entry.join('='));
    const level = this.#level === 'quick' ? [] : [this.#level];
    const files = work.files.length === 1 ? work.files : ['FILE'];
    return `  replay: ${[...variables, 'npm test', ...level, ...files].join(' ')}`;
  }

  /**
   * Returns the summary. Its last line is `N passed, N failed`.
   * @param coverage lines that say which tests the run left out
   */
  format(totalSeconds: number, seed: string, coverage: readonly string[] = []): string {
    const { outcomes } = this;
    const slowest = outcomes.flatMap(fileDurations).sort(([, a], [, b]) => b - a);
    const failures = [...textsOf(outcomes, 'late-error'), ...textsOf(outcomes, 'failed')];
    return [
      'Slowest files',
      ...slowest
        .slice(0, slowestMax)
        .map(([file, seconds]) => `  ${formatSeconds(seconds).padStart(15)}  ${file}`),
      '',
      `Total time ${formatSeconds(totalSeconds)}, seed ${seed} (set DURE_TEST_SEED to change it)`,
      ...this.#steps.map(({ name, seconds, outcomes }) => this.line(name, seconds, outcomes)),
      ...outcomes.flatMap((outcome) => (this.failedIn([outcome]) > 0 ? this.replay(outcome, seed) : [])),
      ...textsOf(outcomes, 'note').map((note) => `  ${note}`),
      ...textsOf(outcomes, 'skipped').map(
        (reason) => `  skipped: ${reason}${this.#isFailedSkip(reason) ? ' (counted as FAILED)' : ''}`,
      ),
      ...failures.slice(0, failuresMax).map((failure) => `  failed: ${failure}`),
      ...coverage,
      this.#counts(outcomes),
    ].join('\n');
  }
}

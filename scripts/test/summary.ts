/** Counts the results of a test run, and formats its summary. */

import type { Job, Outcome } from './job.ts';
import type { Result } from './reporter.ts';

export interface FinishedStep {
  readonly name: string;
  readonly seconds: number;
  readonly outcomes: readonly Outcome[];
  /** The jobs for which the time budget had no room. */
  readonly leftOut: readonly Job[];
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
  readonly #requiresPrograms: boolean;

  /** @param requiresPrograms if true, a test that is skipped for a missing program counts as failed */
  constructor(requiresPrograms: boolean) {
    this.#requiresPrograms = requiresPrograms;
  }

  add(step: FinishedStep): void {
    this.#steps.push(step);
  }

  get outcomes(): readonly Outcome[] {
    return this.#steps.flatMap(({ outcomes }) => outcomes);
  }

  #isFailedSkip(reason: string): boolean {
    return this.#requiresPrograms && missingProgram.test(reason);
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

  /** Returns the summary. Its last line is `N passed, N failed`. */
  format(totalSeconds: number, seed: string): string {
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
      ...this.#steps.map(({ name, seconds, outcomes, leftOut }) => {
        const rest = `; no time for ${leftOut.length} of ${leftOut.length + outcomes.length} jobs`;
        return this.line(name, seconds, outcomes) + (leftOut.length === 0 ? '' : rest);
      }),
      ...textsOf(outcomes, 'note').map((note) => `  ${note}`),
      ...textsOf(outcomes, 'skipped').map(
        (reason) => `  skipped: ${reason}${this.#isFailedSkip(reason) ? ' (counted as FAILED)' : ''}`,
      ),
      ...failures.slice(0, failuresMax).map((failure) => `  failed: ${failure}`),
      this.#counts(outcomes),
    ].join('\n');
  }
}

/** A job is one process of a test run. This file defines jobs, and runs one. */

import { spawn } from 'node:child_process';
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Result } from './reporter.ts';

export interface Job {
  readonly name: string;
  /** Test files, which share the process, or a command that passes if it exits with 0. */
  readonly work: { readonly files: readonly string[] } | { readonly argv: readonly string[] };
  readonly env?: Readonly<Record<string, string>>;
  /** The expected duration. */
  readonly seconds: number;
  /** The expected CPU time of the job and its descendants, divided by its duration. */
  readonly cores: number;
  /** True if no other job may run at the same time. */
  readonly isAlone?: boolean;
  /** True if later steps depend on the job, so that a resumed run repeats it. */
  readonly isPreparation?: boolean;
}

export interface Outcome {
  readonly job: Job;
  readonly seconds: number;
  /** The CPU time of the job and of the descendants whose exit their parents awaited. */
  readonly cpuSeconds: number;
  /** A job that fails has at least one result of the kind `failed`. */
  readonly results: readonly Result[];
  /** Standard output and standard error, unless they were shown while the job ran. */
  readonly output: string;
}

export interface JobContext {
  /** A directory for temporary files. */
  readonly scratch: string;
  readonly env: NodeJS.ProcessEnv;
  /** If true, the job writes directly to the runner's output. */
  readonly showsOutput: boolean;
}

/** Limits that end a hung test or job. They are generous, to allow for busy machines. */
const testMaxMs = 15 * 60_000;
const jobMaxMs = 30 * 60_000;

/** The process groups of the running jobs. */
const groups = new Set<number>();

function killGroup(pid: number): void {
  groups.delete(pid);
  try {
    process.kill(-pid, 'SIGKILL');
  } catch {
    // The group has already exited.
  }
}

/** Kills the running jobs and their descendants. */
export function killJobs(): void {
  for (const pid of groups) killGroup(pid);
}

function testCommand(files: readonly string[], directory: string): string[] {
  // `node --test` starts a process for each file, so several files need one that imports them all.
  const entry = files.length === 1 ? files[0]! : join(directory, 'tests.mjs');
  const imports = files.map((file) => `import ${JSON.stringify(pathToFileURL(resolve(file)))};\n`);
  if (files.length > 1) writeFileSync(entry, imports.join(''));
  return [
    process.execPath,
    ...['--import', './test/support/seed.ts', '--import', './test/support/force-exit.ts'],
    ...[
      '--test',
      `--test-timeout=${testMaxMs}`,
      '--test-reporter=spec',
      '--test-reporter-destination=stdout',
    ],
    ...[
      '--test-reporter=./scripts/test/reporter.ts',
      `--test-reporter-destination=${join(directory, 'results')}`,
    ],
    entry,
  ];
}

/** Runs a command. Resolves to undefined if it exits with 0, and otherwise to what happened. */
function execute(
  [program, ...args]: readonly string[],
  env: NodeJS.ProcessEnv,
  output: number | 'inherit',
): Promise<string | undefined> {
  return new Promise((done) => {
    // A process group of its own, so that its descendants can be killed with it.
    const child = spawn(program!, args, { stdio: ['ignore', output, output], detached: true, env });
    const finish = (problem: string | undefined): void => {
      clearTimeout(timer);
      if (child.pid !== undefined && groups.has(child.pid)) killGroup(child.pid);
      done(problem);
    };
    const timer = setTimeout(() => finish(`did not end within ${jobMaxMs / 60_000} minutes`), jobMaxMs);
    if (child.pid !== undefined) groups.add(child.pid);
    child.once('error', (error) => finish(`could not start: ${error.message}`));
    child.once('exit', (code, signal) => finish(code === 0 ? undefined : `ended with ${code ?? signal}`));
  });
}

/** Wraps a command in a shell that writes the command's CPU time to a file. Node.js does not report that of a child. */
function timed(argv: readonly string[], file: string): string[] {
  return ['/bin/sh', '-c', '"$@"; code=$?; times > "$0"; exit $code', file, ...argv];
}

function readCpuSeconds(file: string): number {
  const times = existsSync(file) ? readFileSync(file, 'utf8').matchAll(/(\d+)m([\d.]+)s/g) : [];
  return [...times].reduce((sum, [, minutes, seconds]) => sum + 60 * Number(minutes) + Number(seconds), 0);
}

function readResults(file: string): Result[] {
  // A process that was killed may leave no report, or an incomplete last line.
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : [];
  return lines.map((line) => JSON.parse(line));
}

export async function runJob(job: Job, { scratch, env, showsOutput }: JobContext): Promise<Outcome> {
  const { name, work } = job;
  const directory = mkdtempSync(join(scratch, 'job-'));
  const argv = 'files' in work ? testCommand(work.files, directory) : work.argv;
  const log = join(directory, 'output');
  const times = join(directory, 'times');
  const descriptor = openSync(log, 'w');
  const startedAt = performance.now();
  let problem = await execute(
    timed(argv, times),
    { ...env, ...job.env },
    showsOutput ? 'inherit' : descriptor,
  );
  const seconds = (performance.now() - startedAt) / 1000;
  closeSync(descriptor);

  const results = readResults(join(directory, 'results'));
  const has = (kind: Result['kind']): boolean => results.some((result) => result.kind === kind);
  if ('argv' in work && problem === undefined) results.push({ kind: 'passed' });
  if (!has('passed') && !has('skipped')) problem ??= 'ran no test';
  if (problem !== undefined && !has('failed')) results.push({ kind: 'failed', text: `${name} ${problem}` });
  return { job, seconds, cpuSeconds: readCpuSeconds(times), results, output: readFileSync(log, 'utf8') };
}

/** Runs child processes, collects their output, and ends them by process id. */

import { type ChildProcess, spawn } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { until } from './wait.ts';

/** The command line of `dure`: the bundle that `DURE_TEST_CLI` names (scripts/bundle-for-tests.ts), or else the sources. */
export const DURE: readonly string[] = [
  process.execPath,
  process.env.DURE_TEST_CLI || fileURLToPath(new URL('../../src/main/cli.ts', import.meta.url)),
];

/** The time between SIGTERM and SIGKILL for a process that has timed out. */
const graceMs = 5000;

export interface ProcessResult {
  readonly code: number | null;
  readonly signal: string | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions {
  readonly input?: string;
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

/** Runs a command until it exits. */
export async function run(argv: readonly string[], options: RunOptions = {}): Promise<ProcessResult> {
  const started = new TestProcess(argv, options);
  if (options.input !== undefined) started.child.stdin!.write(options.input);
  started.child.stdin!.end();
  return started.finished(options.timeoutMs ?? 120_000);
}

/** A child process and its output so far. */
export class TestProcess {
  readonly child: ChildProcess;
  stdout = '';
  stderr = '';
  readonly #end: Promise<void>;
  #failure: Error | undefined = undefined;

  constructor(argv: readonly string[], options: RunOptions = {}) {
    this.child = spawn(argv[0]!, argv.slice(1), {
      cwd: options.cwd,
      env: { ...process.env, ...options.env },
      stdio: 'pipe',
    });
    this.child.stdout!.setEncoding('utf8').on('data', (text) => {
      this.stdout += text;
    });
    this.child.stderr!.setEncoding('utf8').on('data', (text) => {
      this.stderr += text;
    });
    this.#end = new Promise((done) => {
      this.child.once('close', () => done());
      this.child.once('error', (error) => {
        this.#failure = error;
        done();
      });
    });
  }

  get pid(): number {
    return this.child.pid!;
  }

  get ended(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }

  /** Waits for the exit. After `timeoutMs`, kills the process and throws. */
  async finished(timeoutMs = 120_000): Promise<ProcessResult> {
    if (!(await this.#endsWithin(timeoutMs))) {
      // SIGTERM first, so that it can end its own children. An orphaned child may keep the output open.
      this.child.kill('SIGTERM');
      if (!(await this.#endsWithin(graceMs))) this.child.kill('SIGKILL');
      throw new Error(`not ended after ${timeoutMs} ms:\n${this.stdout}\n${this.stderr}`);
    }
    if (this.#failure !== undefined) throw this.#failure;
    const { exitCode, signalCode } = this.child;
    return { code: exitCode, signal: signalCode, stdout: this.stdout, stderr: this.stderr };
  }

  async #endsWithin(ms: number): Promise<boolean> {
    const timeout = new AbortController();
    const timer = delay(ms, false, { signal: timeout.signal }).catch(() => false);
    const isEnded = await Promise.race([this.#end.then(() => true), timer]);
    timeout.abort();
    return isEnded;
  }

  /** Waits until the output matches. Throws if the process exits first. */
  async waitForOutput(pattern: RegExp, timeoutMs = 180_000): Promise<void> {
    await until(
      () => {
        if (pattern.test(this.stdout) || pattern.test(this.stderr)) return true;
        if (this.ended) throw new Error(`ended without ${pattern}:\n${this.stdout}\n${this.stderr}`);
        return false;
      },
      () => `${pattern} in\n${this.stdout}\n${this.stderr}`,
      timeoutMs,
    );
  }

  /** Waits until a node has started and opened its Redis port. With an empty directory, that needs its peers. */
  async waitForRedisPort(timeoutMs?: number): Promise<void> {
    await this.waitForOutput(/node-ready/, timeoutMs);
    if ((this.stdout + this.stderr).includes('resp-port-closed'))
      await this.waitForOutput(/resp-port-opened/, timeoutMs);
  }

  /** Sends `signal`, and waits for the exit. */
  async end(signal: NodeJS.Signals = 'SIGTERM'): Promise<ProcessResult> {
    if (!this.ended) this.child.kill(signal);
    return this.finished();
  }
}

/** Returns true if a process with this id exists. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

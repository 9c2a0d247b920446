/** Runs `dure import` in the test's own process, which saves the start of a process for each of many runs. */

import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { type ImportProcess, runImport } from '../../src/main/cli/import.ts';
import { importCommand, importOptionsOf } from '../../src/main/cli/import-command.ts';
import type { ParsedOptions } from '../../src/main/cli/options.ts';
import { TransferError } from '../../src/transfer/errors.ts';
import type { ProcessResult } from './process.ts';
import { until } from './wait.ts';

export class ImportRun {
  #stdout = '';
  #stderr = '';
  #code: number | undefined;
  readonly #signals = new EventEmitter();

  constructor(args: readonly string[], environment: Record<string, string>) {
    const host: ImportProcess = {
      stdout: { write: (text) => (this.#stdout += text) },
      stderr: { write: (text) => (this.#stderr += text) },
      on: (signal, listener) => this.#signals.on(signal, listener),
      exit: (code) => (this.#code = code),
    };
    importCommand()
      .exitOverride()
      .action(async (source: string, given: ParsedOptions) => {
        host.exit(await runImport(importOptionsOf(source, given, environment), host));
      })
      .parseAsync(args, { from: 'user' })
      .catch((error: Error) => {
        host.stderr.write(`dure: ${error instanceof TransferError ? error.message : error.stack}\n`);
        host.exit(error instanceof TransferError ? 1 : 70);
      });
  }

  signal(name: 'SIGINT' | 'SIGTERM'): void {
    this.#signals.emit(name);
  }

  waitForOutput(pattern: RegExp): Promise<void> {
    const output = (): string => this.#stdout + this.#stderr;
    const isPrinted = (): boolean => {
      assert.ok(this.#code === undefined || pattern.test(output()), `ended without ${pattern}:\n${output()}`);
      return pattern.test(output());
    };
    return until(isPrinted, () => `${pattern} in\n${output()}`, 180_000);
  }

  async finished(): Promise<ProcessResult> {
    await until(
      () => this.#code !== undefined,
      () => `the end of\n${this.#stdout}${this.#stderr}`,
      180_000,
    );
    return { code: this.#code!, signal: null, stdout: this.#stdout, stderr: this.#stderr };
  }
}

/** The output of an import: results go to stdout, and progress and warnings to stderr. */

import type { Output } from '../../main/cli/cluster-seeds.ts';
import { ProgressLine } from '../../main/cli/progress-line.ts';

const redrawMs = 200;

export class Terminal {
  /** Returns the progress line. Undefined shows none. */
  progress: (() => string) | undefined;
  readonly #stdout: Output;
  readonly #stderr: Output;
  readonly #line: ProgressLine;
  readonly #timer: NodeJS.Timeout;

  constructor(stdout: Output, stderr: Output) {
    this.#stdout = stdout;
    this.#stderr = stderr;
    this.#line = new ProgressLine(stderr);
    this.#timer = setInterval(() => {
      if (this.progress !== undefined) this.#line.show(this.progress());
    }, redrawMs).unref();
  }

  say(text: string): void {
    this.#line.clear();
    this.#stdout.write(`${text}\n`);
  }

  warn(message: string): void {
    this.#line.clear();
    this.#stderr.write(`dure: warning: ${message}\n`);
  }

  /** Prints the first column left-aligned, the others right-aligned, and a remark after each row. */
  table(rows: readonly (readonly string[])[], remarks: readonly string[] = []): void {
    const widths = rows[0]!.map((_, at) => Math.max(...rows.map((row) => row[at]!.length)));
    for (const [index, row] of rows.entries()) {
      const cells = row.map((cell, at) => (at === 0 ? cell.padEnd(widths[at]!) : cell.padStart(widths[at]!)));
      this.say(`  ${[...cells, remarks[index] ?? ''].join('  ')}`.trimEnd());
    }
  }

  close(): void {
    clearInterval(this.#timer);
    this.#line.clear();
  }
}

/** The output of an import: results go to stdout, and progress and warnings to stderr. */

import type { ImportOutput } from '../../transfer/import/host.ts';
import { alignedLines, type Output } from './output.ts';
import { bar, ProgressLine } from './progress-line.ts';

const redrawMs = 200;

export class ImportTerminal implements ImportOutput {
  progress: ImportOutput['progress'];
  readonly #stdout: Output;
  readonly #line: ProgressLine;
  readonly #timer: NodeJS.Timeout;

  constructor(stdout: Output, stderr: Output) {
    this.#stdout = stdout;
    this.#line = new ProgressLine(stderr);
    this.#timer = setInterval(() => {
      const progress = this.progress?.();
      if (progress === undefined) return;
      this.#line.show(typeof progress === 'string' ? progress : `${bar(progress.share)} ${progress.text}`);
    }, redrawMs).unref();
  }

  say(text: string): void {
    this.#line.clear();
    this.#stdout.write(`${text}\n`);
  }

  warn(message: string): void {
    this.#line.print(`dure: warning: ${message}`);
  }

  /** Prints the first column left-aligned, the others right-aligned, and a remark after each row. */
  table(rows: readonly (readonly string[])[], remarks: readonly string[] = []): void {
    const remarkAt = rows[0]!.length;
    const cells = rows.map((row, at) => [...row, remarks[at] ?? '']);
    for (const line of alignedLines(cells, (column) => column > 0 && column < remarkAt))
      this.say(`  ${line}`);
  }

  close(): void {
    clearInterval(this.#timer);
    this.#line.clear();
  }
}

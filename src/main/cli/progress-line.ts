/** A progress line, redrawn in place on a terminal and printed periodically to a file or a pipe. */

import { escapeControls } from '../../base/control-characters.ts';
import { columnsOf, type Output } from './output.ts';

const barCells = 24;
/** Minimum interval between lines when the output is not a terminal, in milliseconds. */
const lineEveryMs = 5000;
/** Used if the terminal does not report its width. */
const columnsDefault = 120;

/** Draws `[████────]` for a fraction from 0 to 1. */
export function bar(share: number): string {
  const cells = Math.floor(share * barCells);
  return `[${'█'.repeat(cells)}${'─'.repeat(barCells - cells)}]`;
}

export class ProgressLine {
  readonly #out: Output;
  /** Columns of the line currently on the terminal. */
  #width = 0;
  #printedAt = Number.NEGATIVE_INFINITY;

  constructor(out: Output) {
    this.#out = out;
  }

  /** @param force print the line even if the minimum interval has not passed */
  show(text: string, force: boolean = false): void {
    const line = escapeControls(text);
    if (this.#out.isTTY === true) {
      const columnsMax = Math.max(0, (this.#out.columns || columnsDefault) - 1);
      let truncated = line.slice(0, columnsMax);
      while (columnsOf(truncated) > columnsMax) truncated = truncated.slice(0, -1);
      const width = columnsOf(truncated);
      this.#out.write(`\r${truncated}${' '.repeat(Math.max(0, this.#width - width))}`);
      this.#width = width;
      return;
    }
    const now = performance.now();
    if (!force && now - this.#printedAt < lineEveryMs) return;
    this.#printedAt = now;
    this.#out.write(`${line}\n`);
  }

  /** Writes a line of text in the place of the progress line. */
  print(text: string): void {
    this.clear();
    this.#out.write(`${text}\n`);
  }

  /** Erases the line from the terminal, so that other output can follow. */
  clear(): void {
    if (this.#out.isTTY === true && this.#width > 0) this.#out.write(`\r${' '.repeat(this.#width)}\r`);
    this.#width = 0;
  }
}

/** What the output of all commands shares: error messages, tables and colour. */

import { EXIT } from '../exit-codes.ts';

/** An output stream, which may be a terminal. */
export interface Output {
  readonly isTTY?: boolean;
  readonly columns?: number;
  write(text: string): unknown;
}

/** Erases a terminal and its scrollback. */
export const CLEAR_SCREEN = '\x1b[H\x1b[2J\x1b[3J';

/** Prints an error, and returns the exit code. */
export function fail(message: string, exitCode: number = EXIT.failed): number {
  process.stderr.write(`dure: ${message}\n`);
  return exitCode;
}

/** Aligns rows in columns, to the left unless `isRight` says otherwise. */
export function alignedLines(
  rows: readonly (readonly string[])[],
  isRight: (column: number) => boolean = () => false,
  gap = '  ',
): string[] {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  const padded = (cell: string, column: number): string =>
    isRight(column) ? cell.padStart(widths[column]!) : cell.padEnd(widths[column]!);
  return rows.map((row) => row.map(padded).join(gap).trimEnd());
}

/** Follows https://no-color.org: any non-empty NO_COLOR disables colour. */
export function isColored(out: Output, environment: NodeJS.ProcessEnv): boolean {
  if ((environment.NO_COLOR ?? '') !== '' || environment.TERM === 'dumb') return false;
  return out.isTTY === true || !['', '0', undefined].includes(environment.FORCE_COLOR);
}

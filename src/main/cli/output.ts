/** What the output of all commands shares: error messages, tables and colour. */

import { escapeControls } from '../../base/control-characters.ts';
import { EXIT } from '../exit-codes.ts';

/** An output stream, which may be a terminal. */
export interface Output {
  readonly isTTY?: boolean;
  readonly columns?: number;
  write(text: string): unknown;
}

/** Erases a terminal and its scrollback. */
export const CLEAR_SCREEN = '\x1b[H\x1b[2J\x1b[3J';

/** Ends a command. `main` prints the message without a stack trace. */
export class CommandFailure extends Error {
  readonly exitCode: number;

  constructor(message: string, exitCode: number = EXIT.failed) {
    super(message);
    this.exitCode = exitCode;
  }
}

/** Prints an error, and returns the exit code. */
export function fail(message: string, exitCode: number = EXIT.failed): number {
  process.stderr.write(`dure: ${message}\n`);
  return exitCode;
}

/** Begins a character that takes two columns: the wide and fullwidth ones of Unicode's East Asian Width, and emoji. */
const wideCharacter =
  /^[\p{Emoji_Presentation}\u1100-\u115f\u2e80-\u303e\u3041-\ua4cf\ua960-\ua97f\uac00-\ud7a3\uf900-\ufaff\ufe10-\ufe19\ufe30-\ufe6f\uff01-\uff60\uffe0-\uffe6\u{20000}-\u{3fffd}]/u;
let graphemes: Intl.Segmenter | undefined;

/** Returns the number of columns that a text without control characters takes in a terminal. */
export function columnsOf(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length;
  graphemes ??= new Intl.Segmenter();
  let columns = 0;
  for (const { segment } of graphemes.segment(text)) columns += wideCharacter.test(segment) ? 2 : 1;
  return columns;
}

/** Aligns rows in columns, to the left unless `isRight` says otherwise. Control characters are escaped. */
export function alignedLines(
  rows: readonly (readonly string[])[],
  isRight: (column: number) => boolean = () => false,
  gap = '  ',
): string[] {
  const cells = rows.map((row) => row.map((cell) => escapeControls(cell)));
  const widths = cells[0]!.map((_, column) => Math.max(...cells.map((row) => columnsOf(row[column]!))));
  const padded = (cell: string, column: number): string => {
    const padding = ' '.repeat(widths[column]! - columnsOf(cell));
    return isRight(column) ? padding + cell : cell + padding;
  };
  return cells.map((row) => row.map(padded).join(gap).trimEnd());
}

/** Follows https://no-color.org: any non-empty NO_COLOR disables colour. */
export function isColored(out: Output, environment: NodeJS.ProcessEnv): boolean {
  if ((environment.NO_COLOR ?? '') !== '' || environment.TERM === 'dumb') return false;
  return out.isTTY === true || !['', '0', undefined].includes(environment.FORCE_COLOR);
}

/**
 * Escapes the control characters in all text that a command prints, so that no command has to remember it. JSON keeps its value.
 *
 * A line feed cannot be told from the command's own here. So a view quotes each key (`src/base/quoted-key.ts`), and a table or a progress
 * line escapes its whole text.
 */

import { escapeControls } from '../../base/control-characters.ts';
import type { Output } from './output.ts';

const colors = String.raw`\x1b\[(?:[0-2]|3\d|90|22|38;5;\d+)m`;
/** A command moves the cursor or erases only at the start of a write, where it never puts a user's text. */
const cursorMoves = String.raw`^(?:\r *|\x1b\[\d*[A-DGHJK])+`;

/** Replaces the stream's `write`. Bytes pass unchanged, because they are a file, as in `dure export -`. */
export function escapeOutput(out: Output, environment: NodeJS.ProcessEnv): void {
  const sequences = [
    '\n',
    ...(out.isTTY === true || environment.FORCE_COLOR !== undefined ? [colors] : []),
    ...(out.isTTY === true ? [cursorMoves] : []),
  ];
  const own = new RegExp(`(${sequences.join('|')})`);
  const write: (...args: never[]) => unknown = out.write;
  out.write = (chunk: unknown, ...rest: unknown[]): unknown =>
    Reflect.apply(write, out, [typeof chunk === 'string' ? escapeControls(chunk, own) : chunk, ...rest]);
}

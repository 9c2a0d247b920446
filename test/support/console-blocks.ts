/** The `console` blocks of a page of the manual: commands after `$ `, each followed by its output. */

import { dirname } from 'node:path';
import { DURE, type ProcessResult, run } from './process.ts';

export interface ConsoleStep {
  readonly command: string;
  /** The documented lines of output. */
  readonly output: readonly string[];
}

/** Returns the steps in the text of one block. */
export function stepsOf(block: string): ConsoleStep[] {
  return block
    .split(/^\$ /m)
    .slice(1)
    .map((step) => {
      const [command, ...output] = step.trim().split('\n');
      return { command: command!, output };
    });
}

/** Runs a documented command in a shell. Only the paths of programs are replaced. */
export function runCommand(command: string, cwd: string): Promise<ProcessResult> {
  const env = { PATH: `${dirname(process.execPath)}:${process.env.PATH}`, no_proxy: '127.0.0.1' };
  // With --no-raw, redis-cli formats replies as it does in a terminal.
  const line = command
    .replace('npx dure', DURE.map((word) => `'${word}'`).join(' '))
    .replace('redis-cli', 'redis-cli --no-raw');
  return run(['sh', '-c', line], { cwd, env });
}

/** Returns true if `printed` is the documented output. `…` stands for any text in a line, and alone for any lines. */
export function isDocumented(printed: string, output: readonly string[]): boolean {
  const escaped = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
  const lines = output.map((line) =>
    line === '…' ? '(?:.*\n)*' : `${line.split('…').map(escaped).join('.*')}\n`,
  );
  const text = printed.replaceAll('\r', '').trim();
  return new RegExp(`^${lines.join('')}$`).test(text === '' ? '' : `${text}\n`);
}

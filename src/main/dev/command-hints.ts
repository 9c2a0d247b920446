/** Formats the shell commands that `dure dev` suggests to the user. */

import { relative, resolve } from 'node:path';

/** Returns the options that point another command at this cluster. The default, `.dure`, needs none. */
export function dataDirOptions(dataDir: string): string[] {
  return dataDir === resolve('.dure') ? [] : ['--data-dir', displayPath(dataDir)];
}

export function displayPath(path: string): string {
  const near = relative(process.cwd(), path);
  return near !== '' && !near.startsWith('..') ? near : path;
}

/** Returns the command that restarts a node of `dure dev`. */
export function restartCommand(dataDir: string, id: string): string {
  return commandOf(['npx', 'dure', 'dev', 'restart', id, ...dataDirOptions(dataDir)]);
}

/** Joins and quotes arguments so that they can be pasted into a shell. */
export function commandOf(argv: readonly string[]): string {
  return argv
    .map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`))
    .join(' ');
}

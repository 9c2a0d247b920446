/** Command lines for the nodes of `dure dev`, as they are told to people. */

import { relative, resolve } from 'node:path';

/** Options by which other commands find this cluster: they look in `.dure` by themselves. */
export function whereWords(dataDir: string): string[] {
  return dataDir === resolve('.dure') ? [] : ['--data-dir', shortened(dataDir)];
}

export function shortened(path: string): string {
  const near = relative(process.cwd(), path);
  return near !== '' && !near.startsWith('..') ? near : path;
}

/** What starts a node again that `dure dev` had started. */
export function restartCommand(dataDir: string, id: string): string {
  return commandOf(['npx', 'dure', 'dev', 'restart', id, ...whereWords(dataDir)]);
}

/** A command line that can be pasted into a shell. */
export function commandOf(argv: readonly string[]): string {
  return argv
    .map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`))
    .join(' ');
}

/** The metadata that container commands, such as CLIENT and CONFIG, have in common. */

import type { CommandSpec } from './command.ts';

export const CONTAINER = {
  arity: -2,
  flags: '',
  categories: 'slow',
  complexity: 'Depends on subcommand',
  syntax: '',
} as const;

/** Returns a container's HELP subcommand. `src/commands/server/help.ts` has its handler. */
export function helpSubcommand(group: string, since: string, categories = 'slow'): CommandSpec {
  return {
    name: 'help',
    arity: 2,
    flags: 'loading stale',
    categories,
    group,
    since,
    summary: 'Show helpful text about the different subcommands',
    complexity: 'O(1)',
    syntax: '',
    order: 'free',
  };
}

/** Returns a container of the group `server`. */
export function serverContainer(
  name: string,
  since: string,
  summary: string,
  subcommands: readonly CommandSpec[],
): CommandSpec {
  return { ...CONTAINER, name, group: 'server', since, summary, subcommands };
}

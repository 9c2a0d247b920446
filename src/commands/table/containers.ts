/** The metadata that container commands, such as CLIENT and CONFIG, have in common. */

import type { CommandDefinition, SubcommandDefinition } from './families.ts';

export const CONTAINER = {
  arity: -2,
  flags: '',
  categories: 'slow',
  complexity: 'Depends on subcommand',
} as const;

/** Returns a container's HELP subcommand. `src/commands/server/help.ts` has its handler. */
export function helpSubcommand(since: string): CommandDefinition {
  return {
    name: 'help',
    flags: 'loading stale',
    since,
    summary: 'Show helpful text about the different subcommands',
    complexity: 'O(1)',
    order: 'free',
  };
}

export function container(
  name: string,
  since: string,
  summary: string,
  subcommands: readonly SubcommandDefinition[],
): CommandDefinition {
  return { ...CONTAINER, name, since, summary, subcommands };
}

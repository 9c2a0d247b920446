/** Metadata of DURE.LOAD. `src/commands/table/command.ts` documents the fields. */

import type { CommandSpec } from '../table/command.ts';
import { CONTAINER } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

export const LOAD_COMMANDS: readonly CommandSpec[] = commandFamily('dure', [
  {
    ...CONTAINER,
    name: 'dure.load',
    since: '0.3.0',
    summary: 'A container for the commands that `dure restore` and `dure import` send',
    subcommands: [
      {
        name: 'exists',
        flags: 'readonly admin noscript no_multi',
        keys: { first: 3, last: -1, step: 1, flags: 'RO' },
        categories: 'admin slow dangerous',
        since: '0.3.0',
        summary: 'Return for each key whether it exists in a database',
        complexity: 'O(N) where N is the number of keys',
        syntax: 'database:integer key...',
      },
      {
        name: 'siblings',
        flags: 'readonly admin noscript no_multi',
        keys: { first: 3, last: -1, step: 1, flags: 'RO' },
        categories: 'admin slow dangerous',
        since: '0.3.0',
        summary: 'Return for each key whether its policy in a database keeps siblings',
        complexity: 'O(N) where N is the number of keys',
        syntax: 'database:integer key...',
      },
      {
        name: 'isempty',
        flags: 'admin noscript no_multi',
        since: '0.3.0',
        summary: 'Return whether a database has no keys',
        complexity: 'As DBSIZE',
        syntax: 'database:integer',
        order: 'free',
      },
      {
        name: 'limits',
        flags: 'admin noscript no_multi',
        since: '0.3.0',
        summary: 'Return the time of this node and the size limits of loaded keys',
        complexity: 'O(1)',
        order: 'free',
      },
      {
        name: 'overfill',
        flags: 'write denyoom admin noscript no_multi',
        keys: { first: 4, last: -1, step: 2, flags: 'RW access update' },
        categories: 'admin slow dangerous',
        since: '0.5.0',
        summary: 'Like STEPS, but may exceed maxmemory by so many bytes, at most 10 % plus 32 MiB',
        complexity: 'O(N*log(N)) where N is the number of elements',
        syntax: 'deadline:integer bytes:integer (key step)...',
      },
      {
        name: 'steps',
        flags: 'write denyoom admin noscript no_multi',
        keys: { first: 3, last: -1, step: 2, flags: 'RW access update' },
        categories: 'admin slow dangerous',
        since: '0.3.0',
        summary: 'Write a batch of keys, or the next elements of large collections',
        complexity: 'O(N*log(N)) where N is the number of elements',
        syntax: 'deadline:integer (key step)...',
        differs:
          'The format of a step is internal. Only `+dure.load`, `+@admin` or `+@dangerous` grants the command; `+@write` does not.',
      },
    ],
  },
]);

/** Metadata of FCALL and FUNCTION. See `functions.ts`. */

import type { CommandSpec, KeySpec } from '../table/command.ts';
import { helpSubcommand } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

const keysCounted = (flags: string): KeySpec => ({ first: 0, last: 0, step: 0, countAt: 2, flags });
const complexity = 'Depends on the function that is executed.';
const syntax = 'function numkeys:integer [key...] [arg...]';
const flags = 'noscript stale skip_monitor no_mandatory_keys movablekeys';
const common = { since: '7.0.0' };
const mutating = { ...common, order: 'barrier' } as const;

export const FUNCTIONS_COMMANDS: readonly CommandSpec[] = commandFamily('scripting', [
  {
    ...common,
    name: 'fcall',
    flags,
    keys: keysCounted('RW access update'),
    summary: 'Invoke a function',
    complexity,
    syntax,
    order: 'update',
    differs: 'As `EVAL`.',
  },
  {
    ...common,
    name: 'fcall_ro',
    flags: `readonly ${flags}`,
    keys: keysCounted('RO access'),
    summary: 'Invoke a read-only function',
    complexity,
    syntax,
    differs: 'As `EVAL`.',
  },
  {
    name: 'function',
    arity: -2,
    flags: '',
    categories: 'slow',
    since: '7.0.0',
    summary: 'A container for function commands',
    complexity: 'Depends on subcommand.',
    subcommands: [
      {
        ...mutating,
        name: 'delete',
        flags: 'write noscript',
        summary: 'Delete a library and its functions',
        complexity: 'O(1)',
        syntax: 'library-name',
      },
      {
        ...common,
        name: 'dump',
        flags: 'noscript',
        summary: 'Dump all functions into a serialized binary payload',
        complexity: 'O(N) where N is the number of functions',
      },
      {
        ...mutating,
        name: 'flush',
        flags: 'write noscript',
        summary: 'Delete all libraries',
        complexity: 'O(N) where N is the number of functions deleted',
        syntax: '[flush-type=ASYNC|SYNC]',
      },
      helpSubcommand('7.0.0'),
      {
        ...common,
        name: 'kill',
        flags: 'noscript allow_busy',
        summary: 'Kill the function currently in execution',
        complexity: 'O(1)',
        differs: 'As `SCRIPT KILL`.',
      },
      {
        ...common,
        name: 'list',
        flags: 'noscript',
        tips: 'nondeterministic_output_order',
        summary: 'List information about all the functions',
        complexity: 'O(N) where N is the number of functions',
        syntax: '[LIBRARYNAME library-name-pattern] [WITHCODE]',
      },
      {
        ...mutating,
        name: 'load',
        flags: 'write denyoom noscript',
        summary: 'Load a library of functions',
        complexity: 'O(1) (considering compilation time is redundant)',
        syntax: '[REPLACE] function-code',
        differs:
          'Reachable nodes have the library when the command returns, and the others receive it when they are reachable again. See [scripts](../coding/scripts.md).',
      },
      {
        ...mutating,
        name: 'restore',
        flags: 'write denyoom noscript',
        summary: 'Restore all the functions on the given payload',
        complexity: 'O(N) where N is the number of functions on the payload',
        syntax: 'serialized-value [policy=FLUSH|APPEND|REPLACE]',
      },
      {
        ...common,
        name: 'stats',
        flags: 'noscript allow_busy',
        tips: 'nondeterministic_output',
        summary: 'Return information about the function currently running (name, description, duration)',
        complexity: 'O(1)',
        differs: '`running_script` is always null, because a node reads no commands while a function runs.',
      },
    ],
  },
]);

/** Metadata of EVAL, its variants and SCRIPT. See `commands.ts`. */

import type { CommandSpec, KeySpec } from '../table/command.ts';
import { CONTAINER, helpSubcommand } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

const keysCounted = (flags: string): KeySpec => ({ first: 0, last: 0, step: 0, countAt: 2, flags });
const updated: KeySpec = keysCounted('RW access update');
const read: KeySpec = keysCounted('RO access');
const complexity = 'Depends on the script that is executed';
const bySource = 'script numkeys:integer [key...] [arg...]';
const byHash = 'sha1 numkeys:integer [key...] [arg...]';
const flags = 'noscript stale skip_monitor no_mandatory_keys movablekeys';
const differs =
  'A script that ends with an error keeps its earlier writes, as in Redis. One that exceeds `limits.scriptTimeMs` (5 s by default) is aborted and writes nothing. See [scripts](../coding/scripts.md).';

export const SCRIPTING_COMMANDS: readonly CommandSpec[] = commandFamily('scripting', [
  {
    name: 'eval',
    flags,
    keys: updated,
    since: '2.6.0',
    summary: 'Execute a Lua script server side',
    complexity,
    syntax: bySource,
    order: 'update',
    differs,
  },
  {
    name: 'evalsha',
    flags,
    keys: updated,
    since: '2.6.0',
    summary: 'Execute a Lua script server side',
    complexity,
    syntax: byHash,
    order: 'update',
    differs: 'As `EVAL`.',
  },
  {
    name: 'eval_ro',
    flags: `readonly ${flags}`,
    keys: read,
    since: '7.0.0',
    summary: 'Execute a read-only Lua script server side',
    complexity,
    syntax: bySource,
    differs: 'As `EVAL`.',
  },
  {
    name: 'evalsha_ro',
    flags: `readonly ${flags}`,
    keys: read,
    since: '7.0.0',
    summary: 'Execute a read-only Lua script server side',
    complexity,
    syntax: byHash,
    differs: 'As `EVAL`.',
  },
  {
    ...CONTAINER,
    name: 'script',
    since: '2.6.0',
    summary: 'A container for Lua scripts management commands',
    subcommands: [
      {
        name: 'debug',
        flags: 'noscript',
        since: '3.2.0',
        summary: 'Set the debug mode for executed scripts',
        complexity: 'O(1)',
        syntax: '(mode=YES|SYNC|NO)',
        differs: 'There is no debugger: `YES` and `SYNC` are rejected.',
      },
      {
        name: 'exists',
        flags: 'noscript',
        since: '2.6.0',
        summary: 'Check existence of scripts in the script cache',
        complexity: 'O(N) with N being the number of scripts to check',
        syntax: 'sha1...',
        differs: 'A script that is found is kept like a loaded one.',
      },
      {
        name: 'show',
        flags: 'noscript',
        since: '8.0.0',
        summary: 'Get the source of a script in the script cache',
        complexity: 'O(1)',
        syntax: 'sha1',
        differs: 'A command of Valkey.',
      },
      {
        name: 'flush',
        flags: 'noscript',
        since: '2.6.0',
        summary: 'Remove all the scripts from the script cache',
        complexity: 'O(N) with N being the number of scripts in cache',
        syntax: '[flush-type=ASYNC|SYNC]',
        order: 'barrier',
      },
      helpSubcommand('5.0.0'),
      {
        name: 'kill',
        flags: 'noscript allow_busy',
        since: '2.6.0',
        summary: 'Kill the script currently in execution',
        complexity: 'O(1)',
        differs:
          'Kills the long script that runs on this node, which is the leader of its keys, even if it has written: nothing of it is stored.',
      },
      {
        name: 'load',
        flags: 'noscript stale',
        since: '2.6.0',
        summary: 'Load the specified Lua script into the script cache',
        complexity: 'O(N) with N being the length in bytes of the script body',
        syntax: 'script',
        differs: 'The script is stored on all nodes, and survives restarts.',
        order: 'barrier',
      },
    ],
  },
]);

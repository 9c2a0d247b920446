/**
 * Metadata of ACL, MODULE, DEBUG, LOLWUT and the MEMORY diagnostics. `src/commands/table/command.ts` documents
 * the fields.
 */

import type { CommandSpec } from '../table/command.ts';
import { container, helpSubcommand } from '../table/containers.ts';
import { type CommandDefinition, commandFamily } from '../table/families.ts';
import { UNSUPPORTED_ACL_SUBCOMMANDS, UNSUPPORTED_MODULE_SUBCOMMANDS } from './unsupported-metadata.ts';

const common = { complexity: 'O(1)', order: 'free' } as const;
const adminCommand = { ...common, flags: 'admin noscript loading stale' };
const publicCommand = { ...common, flags: 'noscript loading stale' };

const onShards = 'request_policy:all_shards response_policy:special';

const acl = container('acl', '6.0.0', 'A container for access control commands', [
  {
    ...publicCommand,
    name: 'cat',
    syntax: '[category]',
    summary: 'List the ACL categories, or the commands in one category',
  },
  {
    ...publicCommand,
    name: 'whoami',
    summary: 'Return the username of the connection',
  },
  {
    ...publicCommand,
    name: 'genpass',
    syntax: '[bits:integer]',
    summary: 'Generate a random password',
  },
  {
    ...adminCommand,
    name: 'list',
    summary: 'List the users and their rules',
  },
  { ...adminCommand, name: 'users', summary: 'List the usernames' },
  {
    ...adminCommand,
    name: 'getuser',
    syntax: 'username',
    summary: 'Return the rules of a user',
  },
  {
    ...adminCommand,
    name: 'setuser',
    syntax: 'username [rule]...',
    order: 'barrier',
    summary: 'Create a user, or change its rules',
    differs:
      'Applies to all nodes and is persisted: see [users](../operating/users.md). If a node was unreachable, the reply is `OK` followed by its name. The rule `configpass` accepts the password from the configuration.',
  },
  {
    ...adminCommand,
    name: 'deluser',
    syntax: 'username...',
    order: 'barrier',
    summary: 'Delete users, and close their connections',
    differs: 'Applies to all nodes. If a node was unreachable, the reply is a `MISSED` error that names it.',
  },
  {
    ...adminCommand,
    name: 'save',
    summary: 'Do nothing: users are persisted when they are changed',
  },
  {
    ...adminCommand,
    name: 'dryrun',
    since: '7.0.0',
    syntax: 'username command [arg]...',
    summary: 'Check whether a user may run a command',
  },
  {
    ...adminCommand,
    name: 'log',
    syntax: '[operation=count|RESET]',
    summary: 'List recent permission denials',
    differs: 'Per node. A denial inside a script is logged on the node that ran the script.',
  },
  ...UNSUPPORTED_ACL_SUBCOMMANDS,
  helpSubcommand('6.0.0'),
]);

const modules = container('module', '4.0.0', 'A container for module commands', [
  {
    ...adminCommand,
    name: 'list',
    flags: 'admin noscript',
    tips: 'nondeterministic_output_order',
    summary: 'List the loaded modules (only the built-in JSON commands)',
  },
  ...UNSUPPORTED_MODULE_SUBCOMMANDS,
  helpSubcommand('5.0.0'),
]);

export const DIAGNOSTICS_COMMANDS: readonly CommandSpec[] = commandFamily('server', [
  acl,
  modules,
  {
    ...adminCommand,
    name: 'debug',
    arity: -2,
    since: '1.0.0',
    summary: 'Describe how a key is stored: `DEBUG OBJECT key`',
    order: 'barrier',
    differs:
      'Only `OBJECT` is supported. Other subcommands are rejected, as by a Redis server with `DEBUG` disabled.',
  },
  {
    ...common,
    name: 'lolwut',
    flags: 'readonly fast',
    since: '5.0.0',
    summary: 'Return the server version',
    syntax: '[VERSION version:integer]',
  },
]);

/** The subcommands of MEMORY other than USAGE. */
export const MEMORY_DIAGNOSTICS: readonly CommandDefinition[] = [
  {
    ...common,
    name: 'doctor',
    flags: '',
    since: '4.0.0',
    tips: `nondeterministic_output ${onShards}`,
    summary: 'Return a human-readable memory report',
  },
  {
    ...common,
    name: 'malloc-stats',
    flags: '',
    since: '4.0.0',
    tips: `nondeterministic_output ${onShards}`,
    summary: 'Return allocator statistics (not available)',
  },
  {
    ...common,
    name: 'purge',
    flags: '',
    since: '4.0.0',
    tips: 'request_policy:all_shards response_policy:all_succeeded',
    summary: 'Ask the allocator to release memory (no effect)',
  },
  {
    ...common,
    name: 'stats',
    flags: '',
    since: '4.0.0',
    tips: `nondeterministic_output ${onShards}`,
    summary: 'Return the memory usage of the process',
    differs: 'Returns only the fields that Dure measures.',
  },
];

/**
 * Metadata of ACL, MODULE, DEBUG, LOLWUT and the MEMORY diagnostics. `src/commands/core/command.ts` documents
 * the fields.
 */

import type { CommandSpec } from '../core/command.ts';
import { REFUSED_OF_ACL, REFUSED_OF_MODULE } from './unsupported-metadata.ts';

const asked = { group: 'server', complexity: 'O(1)', order: 'free' } as const;
const ofAdmin = { ...asked, flags: 'admin noscript loading stale', categories: 'admin slow dangerous' };
const ofAnybody = { ...asked, flags: 'noscript loading stale', categories: 'slow' };
const help = {
  ...asked,
  ...{ name: 'help', arity: 2, flags: 'loading stale', categories: 'slow' },
  ...{ summary: 'Show helpful text about the different subcommands', syntax: '' },
};

function container(
  name: string,
  since: string,
  summary: string,
  subcommands: readonly CommandSpec[],
): CommandSpec {
  return {
    ...{ name, since, summary, subcommands },
    ...{
      arity: -2,
      flags: '',
      categories: 'slow',
      group: 'server',
      complexity: 'Depends on subcommand',
      syntax: '',
    },
  };
}

const onShards = 'request_policy:all_shards response_policy:special';

const acl = container('acl', '6.0.0', 'A container for access control commands', [
  {
    ...{ ...ofAnybody, name: 'cat', arity: -2, since: '6.0.0', syntax: '[category]' },
    summary: 'List the ACL categories, or the commands in one category',
  },
  {
    ...ofAnybody,
    name: 'whoami',
    arity: 2,
    since: '6.0.0',
    syntax: '',
    summary: 'Return the username of the connection',
  },
  {
    ...{ ...ofAnybody, name: 'genpass', arity: -2, since: '6.0.0', syntax: '[bits:integer]' },
    summary: 'Generate a random password',
  },
  {
    ...ofAdmin,
    name: 'list',
    arity: 2,
    since: '6.0.0',
    syntax: '',
    summary: 'List the users and their rules',
  },
  { ...ofAdmin, name: 'users', arity: 2, since: '6.0.0', syntax: '', summary: 'List the usernames' },
  {
    ...{ ...ofAdmin, name: 'getuser', arity: 3, since: '6.0.0', syntax: 'username' },
    summary: 'Return the rules of a user',
  },
  {
    ...{ ...ofAdmin, name: 'setuser', arity: -3, since: '6.0.0', syntax: 'username [rule]...' },
    order: 'barrier',
    summary: 'Create a user, or change its rules',
    differs:
      'Applies to all nodes and is persisted: see [users](../operating/users.md). If a node was unreachable, the reply is `OK` followed by its name. The rule `configpass` accepts the password from the configuration.',
  },
  {
    ...{ ...ofAdmin, name: 'deluser', arity: -3, since: '6.0.0', syntax: 'username...' },
    order: 'barrier',
    summary: 'Delete users, and close their connections',
    differs: 'Applies to all nodes. If a node was unreachable, the reply is a `MISSED` error that names it.',
  },
  {
    ...{ ...ofAdmin, name: 'save', arity: 2, since: '6.0.0', syntax: '' },
    summary: 'Do nothing: users are persisted when they are changed',
  },
  {
    ...{ ...ofAdmin, name: 'dryrun', arity: -4, since: '7.0.0', syntax: 'username command [arg]...' },
    summary: 'Check whether a user may run a command',
  },
  {
    ...{ ...ofAdmin, name: 'log', arity: -2, since: '6.0.0', syntax: '[operation=count|RESET]' },
    summary: 'List recent permission denials',
    differs: 'Per node. A denial inside a script is logged on the node that ran the script.',
  },
  ...REFUSED_OF_ACL,
  { ...help, since: '6.0.0' },
]);

const modules = container('module', '4.0.0', 'A container for module commands', [
  {
    ...{ ...ofAdmin, name: 'list', arity: 2, flags: 'admin noscript', since: '4.0.0', syntax: '' },
    tips: 'nondeterministic_output_order',
    summary: 'List the loaded modules (always empty)',
  },
  ...REFUSED_OF_MODULE,
  { ...help, since: '5.0.0' },
]);

export const DIAGNOSTICS_COMMANDS: readonly CommandSpec[] = [
  acl,
  modules,
  {
    ...{ ...ofAdmin, name: 'debug', arity: -2, since: '1.0.0', syntax: '' },
    summary: 'Describe how a key is stored: `DEBUG OBJECT key`',
    order: 'barrier',
    differs:
      'Only `OBJECT` is supported. Other subcommands are rejected, as by a Redis server with `DEBUG` disabled.',
  },
  {
    ...{
      ...asked,
      name: 'lolwut',
      arity: -1,
      flags: 'readonly fast',
      categories: 'read fast',
      since: '5.0.0',
    },
    summary: 'Return the server version',
    syntax: '[VERSION version:integer]',
  },
];

/** The subcommands of MEMORY other than USAGE. */
export const MEMORY_DIAGNOSTICS: readonly CommandSpec[] = [
  {
    ...{ ...asked, name: 'doctor', arity: 2, flags: '', categories: 'slow', since: '4.0.0', syntax: '' },
    tips: `nondeterministic_output ${onShards}`,
    summary: 'Return a human-readable memory report',
  },
  {
    ...{
      ...asked,
      name: 'malloc-stats',
      arity: 2,
      flags: '',
      categories: 'slow',
      since: '4.0.0',
      syntax: '',
    },
    tips: `nondeterministic_output ${onShards}`,
    summary: 'Return allocator statistics (not available)',
  },
  {
    ...{ ...asked, name: 'purge', arity: 2, flags: '', categories: 'slow', since: '4.0.0', syntax: '' },
    tips: 'request_policy:all_shards response_policy:all_succeeded',
    summary: 'Ask the allocator to release memory (no effect)',
  },
  {
    ...{ ...asked, name: 'stats', arity: 2, flags: '', categories: 'slow', since: '4.0.0', syntax: '' },
    tips: `nondeterministic_output ${onShards}`,
    summary: 'Return the memory usage of the process',
    differs: 'Returns only the fields that Dure measures.',
  },
];

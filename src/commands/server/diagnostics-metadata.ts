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

const acl = container('acl', '6.0.0', 'A container for commands about users', [
  {
    ...{ ...ofAnybody, name: 'cat', arity: -2, since: '6.0.0', syntax: '[category]' },
    summary: 'List the categories of commands, or the commands of one',
  },
  {
    ...ofAnybody,
    name: 'whoami',
    arity: 2,
    since: '6.0.0',
    syntax: '',
    summary: 'Return the name of the user',
  },
  {
    ...{ ...ofAnybody, name: 'genpass', arity: -2, since: '6.0.0', syntax: '[bits:integer]' },
    summary: 'Make a random password',
  },
  { ...ofAdmin, name: 'list', arity: 2, since: '6.0.0', syntax: '', summary: 'List what the users may do' },
  { ...ofAdmin, name: 'users', arity: 2, since: '6.0.0', syntax: '', summary: 'List the names of the users' },
  {
    ...{ ...ofAdmin, name: 'getuser', arity: 3, since: '6.0.0', syntax: 'username' },
    summary: 'Tell what a user may do',
  },
  {
    ...{ ...ofAdmin, name: 'setuser', arity: -3, since: '6.0.0', syntax: 'username [rule]...' },
    order: 'barrier',
    summary: 'Make a user, or change the rights of one',
    differs:
      'Holds on all nodes and is kept, see [users](users.md). Where a node was not reached the reply is no `OK` alone: it names the node. `configpass` gives the password of the configuration.',
  },
  {
    ...{ ...ofAdmin, name: 'deluser', arity: -3, since: '6.0.0', syntax: 'username...' },
    order: 'barrier',
    summary: 'Delete users, and close their connections',
    differs: 'On all nodes. Where one was not reached the reply is the error `MISSED`, which names it.',
  },
  {
    ...{ ...ofAdmin, name: 'save', arity: 2, since: '6.0.0', syntax: '' },
    summary: 'Does nothing: what is set is kept',
  },
  {
    ...{ ...ofAdmin, name: 'dryrun', arity: -4, since: '7.0.0', syntax: 'username command [arg]...' },
    summary: 'Tell whether a user may give a command',
  },
  {
    ...{ ...ofAdmin, name: 'log', arity: -2, since: '6.0.0', syntax: '[operation=count|RESET]' },
    summary: 'List what users were not allowed to do',
    differs: 'At this node. What a script was refused is noted where it ran, without `client-info`.',
  },
  ...REFUSED_OF_ACL,
  { ...help, since: '6.0.0' },
]);

const modules = container('module', '4.0.0', 'A container for module commands', [
  {
    ...{ ...ofAdmin, name: 'list', arity: 2, flags: 'admin noscript', since: '4.0.0', syntax: '' },
    tips: 'nondeterministic_output_order',
    summary: 'List all modules: there are none',
  },
  ...REFUSED_OF_MODULE,
  { ...help, since: '5.0.0' },
]);

export const DIAGNOSTICS_COMMANDS: readonly CommandSpec[] = [
  acl,
  modules,
  {
    ...{ ...ofAdmin, name: 'debug', arity: -2, since: '1.0.0', syntax: '' },
    summary: 'Tell how a key is kept: `DEBUG OBJECT key`',
    order: 'barrier',
    differs: 'Only `OBJECT`; all others are refused, as by a Redis that does not allow them.',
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
    summary: 'Return the version in a line',
    syntax: '[VERSION version:integer]',
  },
];

/** The subcommands of MEMORY other than USAGE. */
export const MEMORY_DIAGNOSTICS: readonly CommandSpec[] = [
  {
    ...{ ...asked, name: 'doctor', arity: 2, flags: '', categories: 'slow', since: '4.0.0', syntax: '' },
    tips: `nondeterministic_output ${onShards}`,
    summary: 'Say in words how much memory the process has and what for',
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
    summary: 'Show the statistics of the allocator: there are none',
  },
  {
    ...{ ...asked, name: 'purge', arity: 2, flags: '', categories: 'slow', since: '4.0.0', syntax: '' },
    tips: 'request_policy:all_shards response_policy:all_succeeded',
    summary: 'Ask the allocator to release memory: does nothing',
  },
  {
    ...{ ...asked, name: 'stats', arity: 2, flags: '', categories: 'slow', since: '4.0.0', syntax: '' },
    tips: `nondeterministic_output ${onShards}`,
    summary: 'Return how much memory the process has',
    differs: 'Only what is measured.',
  },
];

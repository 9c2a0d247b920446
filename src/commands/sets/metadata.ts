/** Metadata of the set commands. The fields are described in `src/commands/table/command.ts`. */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

/** SINTER, SUNION and SDIFF. */
const combine = {
  flags: 'readonly',
  tips: 'nondeterministic_output_order',
  keys: { first: 1, last: -1, step: 1, flags: 'RO access' },
  since: '1.0.0',
  syntax: 'key...',
} as const;

export const SETS_COMMANDS: readonly CommandSpec[] = commandFamily('set', [
  {
    name: 'sadd',
    rank: 1,
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW insert' },
    since: '1.0.0',
    summary: 'Add one or more members to a set',
    complexity:
      'O(1) for each element added, so O(N) to add N elements when the command is called with multiple arguments.',
    syntax: 'key member...',
  },
  {
    name: 'srem',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '1.0.0',
    summary: 'Remove one or more members from a set',
    complexity: 'O(N) where N is the number of members to be removed.',
    syntax: 'key member...',
  },
  {
    name: 'sismember',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '1.0.0',
    summary: 'Determine if a given value is a member of a set',
    complexity: 'O(1)',
    syntax: 'key member',
  },
  {
    name: 'smismember',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '6.2.0',
    summary: 'Returns the membership associated with the given elements for a set',
    complexity: 'O(N) where N is the number of elements being checked for membership',
    syntax: 'key member...',
  },
  {
    name: 'smembers',
    flags: 'readonly',
    tips: 'nondeterministic_output_order',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '1.0.0',
    summary: 'Get all the members in a set',
    complexity: 'O(N) where N is the set cardinality.',
    syntax: 'key',
  },
  {
    name: 'scard',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '1.0.0',
    summary: 'Get the number of members in a set',
    complexity: 'O(1)',
    syntax: 'key',
  },
  {
    name: 'spop',
    flags: 'write fast',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access delete' },
    since: '1.0.0',
    summary: 'Remove and return one or multiple random members from a set',
    complexity: 'Without the count argument O(1), otherwise O(N) where N is the value of the passed count.',
    syntax: 'key [count]',
  },
  {
    name: 'srandmember',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '1.0.0',
    summary: 'Get one or multiple random members from a set',
    complexity:
      'Without the count argument O(1), otherwise O(N) where N is the absolute value of the passed count.',
    syntax: 'key [count]',
    differs:
      'With a negative count the reply is limited to 1,048,576 members and 16 MiB; a larger one fails with `out of range`.',
  },
  {
    name: 'smove',
    rank: 1,
    flags: 'write fast',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; RW insert' },
    since: '1.0.0',
    summary: 'Move a member from one set to another',
    complexity: 'O(1)',
    syntax: 'source destination member',
    event: (_, keyIndex) => (keyIndex === 0 ? 'srem' : 'sadd'),
  },
  {
    ...combine,
    name: 'sinter',
    summary: 'Intersect multiple sets',
    complexity:
      'O(N*M) worst case where N is the cardinality of the smallest set and M is the number of sets.',
  },
  {
    name: 'sintercard',
    flags: 'readonly movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 1, flags: 'RO access' },
    since: '7.0.0',
    summary: 'Intersect multiple sets and return the cardinality of the result',
    complexity:
      'O(N*M) worst case where N is the cardinality of the smallest set and M is the number of sets.',
    syntax: 'numkeys:integer key... [LIMIT limit:integer]',
  },
  {
    name: 'sinterstore',
    flags: 'write denyoom',
    keys: { first: 1, last: -1, step: 1, flags: 'RW update; RO access' },
    since: '1.0.0',
    summary: 'Intersect multiple sets and store the resulting set in a key',
    complexity:
      'O(N*M) worst case where N is the cardinality of the smallest set and M is the number of sets.',
    syntax: 'destination key...',
  },
  {
    ...combine,
    name: 'sunion',
    summary: 'Add multiple sets',
    complexity: 'O(N) where N is the total number of elements in all given sets.',
  },
  {
    name: 'sunionstore',
    flags: 'write denyoom',
    keys: { first: 1, last: -1, step: 1, flags: 'OW update; RO access' },
    since: '1.0.0',
    summary: 'Add multiple sets and store the resulting set in a key',
    complexity: 'O(N) where N is the total number of elements in all given sets.',
    syntax: 'destination key...',
  },
  {
    ...combine,
    name: 'sdiff',
    summary: 'Subtract multiple sets',
    complexity: 'O(N) where N is the total number of elements in all given sets.',
  },
  {
    name: 'sdiffstore',
    flags: 'write denyoom',
    keys: { first: 1, last: -1, step: 1, flags: 'OW update; RO access' },
    since: '1.0.0',
    summary: 'Subtract multiple sets and store the resulting set in a key',
    complexity: 'O(N) where N is the total number of elements in all given sets.',
    syntax: 'destination key...',
  },
  {
    name: 'sscan',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.8.0',
    summary: 'Incrementally iterate Set elements',
    complexity:
      'O(1) for every call. O(N) for a complete iteration, including enough command calls for the cursor to return back to 0. N is the number of elements inside the collection.',
    syntax: 'key cursor [MATCH pattern] [COUNT count]',
  },
]);

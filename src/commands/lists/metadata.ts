/** Metadata of the list commands. The fields are described in `src/commands/table/command.ts`. */

import { isWord } from '../arguments.ts';
import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';
import { argumentAfterKeys } from '../table/key-specs.ts';

const popEvent = (side: Uint8Array): string => (isWord(side, 'LEFT') ? 'lpop' : 'rpop');
const pushEvent = (side: Uint8Array): string => (isWord(side, 'LEFT') ? 'lpush' : 'rpush');

/** LPUSH and its variants. */
const push = {
  flags: 'write denyoom fast',
  keys: { first: 1, last: 1, step: 1, flags: 'RW insert' },
  complexity:
    'O(1) for each element added, so O(N) to add N elements when the command is called with multiple arguments',
  syntax: 'key element...',
  rank: 2,
} as const;

export const LISTS_COMMANDS: readonly CommandSpec[] = commandFamily('list', [
  {
    ...push,
    name: 'lpush',
    since: '1.0.0',
    summary: 'Prepend one or multiple elements to a list',
  },
  {
    ...push,
    name: 'rpush',
    since: '1.0.0',
    summary: 'Append one or multiple elements to a list',
  },
  {
    ...push,
    name: 'lpushx',
    since: '2.2.0',
    summary: 'Prepend an element to a list, only if the list exists',
    event: 'lpush',
  },
  {
    ...push,
    name: 'rpushx',
    since: '2.2.0',
    summary: 'Append an element to a list, only if the list exists',
    event: 'rpush',
  },
  {
    name: 'lpop',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access delete' },
    since: '1.0.0',
    summary: 'Remove and get the first elements in a list',
    complexity: 'O(N) where N is the number of elements returned',
    syntax: 'key [count]',
  },
  {
    name: 'rpop',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access delete' },
    since: '1.0.0',
    summary: 'Remove and get the last elements in a list',
    complexity: 'O(N) where N is the number of elements returned',
    syntax: 'key [count]',
  },
  {
    name: 'llen',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '1.0.0',
    summary: 'Get the length of a list',
    complexity: 'O(1)',
    syntax: 'key',
  },
  {
    name: 'lindex',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '1.0.0',
    summary: 'Get an element from a list by its index',
    complexity:
      'O(N) where N is the number of elements to traverse to get to the element at index. This makes asking for the first or the last element of the list O(1)',
    syntax: 'key index',
  },
  {
    name: 'lrange',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '1.0.0',
    summary: 'Get a range of elements from a list',
    complexity:
      'O(S+N) where S is the distance of start offset from HEAD for small lists, from nearest end (HEAD or TAIL) for large lists; and N is the number of elements in the specified range',
    syntax: 'key start stop:integer',
  },
  {
    name: 'lpos',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '6.0.6',
    summary: 'Return the index of matching elements on a list',
    complexity:
      'O(N) where N is the number of elements in the list, for the average case. When searching for elements near the head or the tail of the list, or when the MAXLEN option is provided, the command may run in constant time',
    syntax: 'key element [RANK rank:integer] [COUNT num-matches:integer] [MAXLEN len:integer]',
  },
  {
    name: 'lset',
    flags: 'write denyoom',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '1.0.0',
    summary: 'Set the value of an element in a list by its index',
    complexity:
      'O(N) where N is the length of the list. Setting either the first or the last element of the list is O(1)',
    syntax: 'key index element',
  },
  {
    name: 'linsert',
    rank: 2,
    flags: 'write denyoom',
    keys: { first: 1, last: 1, step: 1, flags: 'RW insert' },
    since: '2.2.0',
    summary: 'Insert an element before or after another element in a list',
    complexity:
      'O(N) where N is the number of elements to traverse before seeing the value pivot. This means that inserting somewhere on the left end on the list (head) can be considered O(1) and inserting somewhere on the right end (tail) is O(N)',
    syntax: 'key (where=BEFORE|AFTER) pivot element',
  },
  {
    name: 'lrem',
    flags: 'write',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '1.0.0',
    summary: 'Remove elements from a list',
    complexity: 'O(N+M) where N is the length of the list and M is the number of elements removed',
    syntax: 'key count element',
  },
  {
    name: 'ltrim',
    flags: 'write',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '1.0.0',
    summary: 'Trim a list to the specified range',
    complexity: 'O(N) where N is the number of elements to be removed by the operation',
    syntax: 'key start stop:integer',
  },
  {
    name: 'lmove',
    rank: 2,
    flags: 'write denyoom',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; RW insert' },
    since: '6.2.0',
    summary: 'Pop an element from a list, push it to another list and return it',
    complexity: 'O(1)',
    syntax: 'source destination (wherefrom=LEFT|RIGHT) (whereto=LEFT|RIGHT)',
    event: (args, keyIndex) => (keyIndex === 0 ? popEvent(args[3]!) : pushEvent(args[4]!)),
  },
  {
    name: 'rpoplpush',
    rank: 2,
    flags: 'write denyoom',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; RW insert' },
    since: '1.2.0',
    summary: 'Remove the last element in a list, prepend it to another list and return it',
    complexity: 'O(1)',
    syntax: 'source destination',
    event: (_, keyIndex) => (keyIndex === 0 ? 'rpop' : 'lpush'),
  },
  {
    name: 'lmpop',
    flags: 'write movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 1, flags: 'RW access delete' },
    since: '7.0.0',
    summary: 'Pop elements from a list',
    complexity: 'O(N+M) where N is the number of provided keys and M is the number of elements returned',
    syntax: 'numkeys:integer key... (where=LEFT|RIGHT) [COUNT count]',
    event: (args) => popEvent(argumentAfterKeys(args, 1)),
  },
]);

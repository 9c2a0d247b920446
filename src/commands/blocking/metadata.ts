/**
 * Commands that may wait, as data; see `src/commands/core/command.ts` for what each field means.
 */

import type { CommandSpec } from '../core/command.ts';

const waits =
  'Who waits is served shortly after the write that brings an element, not with it: the next command of the writer may still find that element. The timeout is decimal.';
const inOneSlot = `The keys must lie in one slot: give them a common \`{tag}\`. ${waits}`;
const bySlot = `Keys in several slots are tried slot by slot, in their order. ${waits}`;

export const BLOCKING_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'blpop',
    arity: -3,
    flags: 'write blocking',
    keys: { first: 1, last: -2, step: 1, flags: 'RW access delete' },
    categories: 'write list slow blocking',
    group: 'list',
    since: '2.0.0',
    summary: 'Remove and get the first element in a list, or block until one is available',
    complexity: 'O(N) where N is the number of provided keys',
    syntax: 'key... timeout:double',
    order: 'update',
    differs: bySlot,
  },
  {
    name: 'brpop',
    arity: -3,
    flags: 'write blocking',
    keys: { first: 1, last: -2, step: 1, flags: 'RW access delete' },
    categories: 'write list slow blocking',
    group: 'list',
    since: '2.0.0',
    summary: 'Remove and get the last element in a list, or block until one is available',
    complexity: 'O(N) where N is the number of provided keys',
    syntax: 'key... timeout:double',
    order: 'update',
    differs: bySlot,
  },
  {
    name: 'blmove',
    arity: 6,
    flags: 'write denyoom blocking',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; RW insert' },
    categories: 'write list slow blocking',
    group: 'list',
    since: '6.2.0',
    summary:
      'Pop an element from a list, push it to another list and return it; or block until one is available',
    complexity: 'O(1)',
    syntax: 'source destination (wherefrom=LEFT|RIGHT) (whereto=LEFT|RIGHT) timeout:double',
    order: 'update',
    differs: inOneSlot,
  },
  {
    name: 'brpoplpush',
    arity: 4,
    flags: 'write denyoom blocking',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; RW insert' },
    categories: 'write list slow blocking',
    group: 'list',
    since: '2.2.0',
    summary:
      'Pop an element from a list, push it to another list and return it; or block until one is available',
    complexity: 'O(1)',
    syntax: 'source destination timeout:double',
    order: 'update',
    differs: inOneSlot,
  },
  {
    name: 'blmpop',
    arity: -5,
    flags: 'write blocking movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 2, flags: 'RW access delete' },
    categories: 'write list slow blocking',
    group: 'list',
    since: '7.0.0',
    summary: 'Pop elements from a list, or block until one is available',
    complexity: 'O(N+M) where N is the number of provided keys and M is the number of elements returned',
    syntax: 'timeout:double numkeys:integer key... (where=LEFT|RIGHT) [COUNT count]',
    order: 'update',
    differs: bySlot,
  },
  {
    name: 'bzpopmin',
    arity: -3,
    flags: 'write blocking fast',
    keys: { first: 1, last: -2, step: 1, flags: 'RW access delete' },
    categories: 'write sortedset fast blocking',
    group: 'sorted-set',
    since: '5.0.0',
    summary:
      'Remove and return the member with the lowest score from one or more sorted sets, or block until one is available',
    complexity: 'O(log(N)) with N being the number of elements in the sorted set',
    syntax: 'key... timeout:double',
    order: 'update',
    differs: bySlot,
  },
  {
    name: 'bzpopmax',
    arity: -3,
    flags: 'write blocking fast',
    keys: { first: 1, last: -2, step: 1, flags: 'RW access delete' },
    categories: 'write sortedset fast blocking',
    group: 'sorted-set',
    since: '5.0.0',
    summary:
      'Remove and return the member with the highest score from one or more sorted sets, or block until one is available',
    complexity: 'O(log(N)) with N being the number of elements in the sorted set',
    syntax: 'key... timeout:double',
    order: 'update',
    differs: bySlot,
  },
  {
    name: 'bzmpop',
    arity: -5,
    flags: 'write blocking movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 2, flags: 'RW access delete' },
    categories: 'write sortedset slow blocking',
    group: 'sorted-set',
    since: '7.0.0',
    summary: 'Remove and return members with scores in a sorted set or block until one is available',
    complexity:
      'O(K) + O(M*log(N)) where K is the number of provided keys, N being the number of elements in the sorted set, and M being the number of elements popped',
    syntax: 'timeout:double numkeys:integer key... (where=MIN|MAX) [COUNT count]',
    order: 'update',
    differs: bySlot,
  },
];

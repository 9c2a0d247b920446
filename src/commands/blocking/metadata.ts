/** Metadata of the blocking commands. The fields are described in `src/commands/table/command.ts`. */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

const wakeUp =
  'With leaderless keys or keys of several slots in the mode `split`, and with sites under a policy that is not linearizable, a blocked client is served shortly after the write that adds an element, so the next command of the writer may still see that element. The timeout must be decimal, not hexadecimal.';

export const BLOCKING_COMMANDS: readonly CommandSpec[] = commandFamily('list', [
  {
    name: 'blpop',
    flags: 'write blocking',
    keys: { first: 1, last: -2, step: 1, flags: 'RW access delete' },
    since: '2.0.0',
    summary: 'Remove and get the first element in a list, or block until one is available',
    complexity: 'O(N) where N is the number of provided keys',
    syntax: 'key... timeout:double',
    differs: wakeUp,
  },
  {
    name: 'brpop',
    flags: 'write blocking',
    keys: { first: 1, last: -2, step: 1, flags: 'RW access delete' },
    since: '2.0.0',
    summary: 'Remove and get the last element in a list, or block until one is available',
    complexity: 'O(N) where N is the number of provided keys',
    syntax: 'key... timeout:double',
    differs: wakeUp,
  },
  {
    name: 'blmove',
    flags: 'write denyoom blocking',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; RW insert' },
    since: '6.2.0',
    summary:
      'Pop an element from a list, push it to another list and return it; or block until one is available',
    complexity: 'O(1)',
    syntax: 'source destination (wherefrom=LEFT|RIGHT) (whereto=LEFT|RIGHT) timeout:double',
    differs: wakeUp,
  },
  {
    name: 'brpoplpush',
    flags: 'write denyoom blocking',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; RW insert' },
    since: '2.2.0',
    summary:
      'Pop an element from a list, push it to another list and return it; or block until one is available',
    complexity: 'O(1)',
    syntax: 'source destination timeout:double',
    differs: wakeUp,
  },
  {
    name: 'blmpop',
    flags: 'write blocking movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 2, flags: 'RW access delete' },
    since: '7.0.0',
    summary: 'Pop elements from a list, or block until one is available',
    complexity: 'O(N+M) where N is the number of provided keys and M is the number of elements returned',
    syntax: 'timeout:double numkeys:integer key... (where=LEFT|RIGHT) [COUNT count]',
    differs: wakeUp,
  },
  {
    name: 'bzpopmin',
    flags: 'write blocking fast',
    keys: { first: 1, last: -2, step: 1, flags: 'RW access delete' },
    family: 'sorted-set',
    since: '5.0.0',
    summary:
      'Remove and return the member with the lowest score from one or more sorted sets, or block until one is available',
    complexity: 'O(log(N)) with N being the number of elements in the sorted set',
    syntax: 'key... timeout:double',
    differs: wakeUp,
  },
  {
    name: 'bzpopmax',
    flags: 'write blocking fast',
    keys: { first: 1, last: -2, step: 1, flags: 'RW access delete' },
    family: 'sorted-set',
    since: '5.0.0',
    summary:
      'Remove and return the member with the highest score from one or more sorted sets, or block until one is available',
    complexity: 'O(log(N)) with N being the number of elements in the sorted set',
    syntax: 'key... timeout:double',
    differs: wakeUp,
  },
  {
    name: 'bzmpop',
    flags: 'write blocking movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 2, flags: 'RW access delete' },
    family: 'sorted-set',
    since: '7.0.0',
    summary: 'Remove and return members with scores in a sorted set or block until one is available',
    complexity:
      'O(K) + O(M*log(N)) where K is the number of provided keys, N being the number of elements in the sorted set, and M being the number of elements popped',
    syntax: 'timeout:double numkeys:integer key... (where=MIN|MAX) [COUNT count]',
    differs: wakeUp,
  },
]);

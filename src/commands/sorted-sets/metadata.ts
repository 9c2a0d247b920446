/** Metadata of the sorted-set commands. The fields are described in `src/commands/table/command.ts`. */

import { isWord } from '../arguments.ts';
import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';
import { argumentAfterKeys } from '../table/key-specs.ts';

/** ZADD with the INCR option emits the event of ZINCRBY. The options precede the first score. */
function zaddEvent(args: readonly Uint8Array[]): string {
  for (const arg of args.slice(2)) {
    if (isWord(arg, 'INCR')) return 'zincr';
    if (!['NX', 'XX', 'GT', 'LT', 'CH'].some((option) => isWord(arg, option))) break;
  }
  return 'zadd';
}

/** ZRANGEBYSCORE and its variants. */
const rangeBy = {
  flags: 'readonly',
  keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
  complexity:
    'O(log(N)+M) with N being the number of elements in the sorted set and M the number of elements being returned. If M is constant (e.g. always asking for the first 10 elements with LIMIT), you can consider it O(log(N)).',
} as const;

/** ZREMRANGEBYRANK and its variants. */
const removeRange = {
  flags: 'write',
  keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
  complexity:
    'O(log(N)+M) with N being the number of elements in the sorted set and M the number of elements removed by the operation.',
} as const;

export const SORTED_SETS_COMMANDS: readonly CommandSpec[] = commandFamily('sorted-set', [
  {
    name: 'zadd',
    rank: 1,
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '1.2.0',
    summary: 'Add one or more members to a sorted set, or update its score if it already exists',
    complexity: 'O(log(N)) for each item added, where N is the number of elements in the sorted set.',
    syntax:
      'key [condition=NX|XX] [comparison=GT|LT] [change=CH] [increment=INCR] (data=score:double member)...',
    event: zaddEvent,
    differs: 'All sorted-set commands reject hexadecimal scores (`0x10`).',
  },
  {
    name: 'zincrby',
    rank: 1,
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access update' },
    since: '1.2.0',
    summary: 'Increment the score of a member in a sorted set',
    complexity: 'O(log(N)) where N is the number of elements in the sorted set.',
    syntax: 'key increment member',
    event: 'zincr',
  },
  {
    name: 'zrem',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '1.2.0',
    summary: 'Remove one or more members from a sorted set',
    complexity:
      'O(M*log(N)) with N being the number of elements in the sorted set and M the number of elements to be removed.',
    syntax: 'key member...',
  },
  {
    name: 'zscore',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '1.2.0',
    summary: 'Get the score associated with the given member in a sorted set',
    complexity: 'O(1)',
    syntax: 'key member',
  },
  {
    name: 'zmscore',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '6.2.0',
    summary: 'Get the score associated with the given members in a sorted set',
    complexity: 'O(N) where N is the number of members being requested.',
    syntax: 'key member...',
  },
  {
    name: 'zcard',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '1.2.0',
    summary: 'Get the number of members in a sorted set',
    complexity: 'O(1)',
    syntax: 'key',
  },
  {
    name: 'zcount',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.0.0',
    summary: 'Count the members in a sorted set with scores within the given values',
    complexity: 'O(log(N)) with N being the number of elements in the sorted set.',
    syntax: 'key min:double max:double',
  },
  {
    name: 'zlexcount',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.8.9',
    summary: 'Count the number of members in a sorted set between a given lexicographical range',
    complexity: 'O(log(N)) with N being the number of elements in the sorted set.',
    syntax: 'key min max',
  },
  {
    name: 'zrange',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '1.2.0',
    summary: 'Return a range of members in a sorted set',
    complexity:
      'O(log(N)+M) with N being the number of elements in the sorted set and M the number of elements returned.',
    syntax: 'key start:string stop [sortby=BYSCORE|BYLEX] [REV] [limit=LIMIT offset count] [WITHSCORES]',
  },
  {
    name: 'zrevrange',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '1.2.0',
    summary: 'Return a range of members in a sorted set, by index, with scores ordered from high to low',
    complexity:
      'O(log(N)+M) with N being the number of elements in the sorted set and M the number of elements returned.',
    syntax: 'key start stop:integer [WITHSCORES]',
  },
  {
    ...rangeBy,
    name: 'zrangebyscore',
    since: '1.0.5',
    summary: 'Return a range of members in a sorted set, by score',
    syntax: 'key min:double max:double [WITHSCORES] [limit=LIMIT offset count]',
  },
  {
    ...rangeBy,
    name: 'zrevrangebyscore',
    since: '2.2.0',
    summary: 'Return a range of members in a sorted set, by score, with scores ordered from high to low',
    syntax: 'key max:double min:double [WITHSCORES] [limit=LIMIT offset count]',
  },
  {
    ...rangeBy,
    name: 'zrangebylex',
    since: '2.8.9',
    summary: 'Return a range of members in a sorted set, by lexicographical range',
    syntax: 'key min max [limit=LIMIT offset count]',
  },
  {
    ...rangeBy,
    name: 'zrevrangebylex',
    since: '2.8.9',
    summary:
      'Return a range of members in a sorted set, by lexicographical range, ordered from higher to lower strings',
    syntax: 'key max min [limit=LIMIT offset count]',
  },
  {
    name: 'zrangestore',
    flags: 'write denyoom',
    keys: { first: 1, last: 2, step: 1, flags: 'OW update; RO access' },
    since: '6.2.0',
    summary: 'Store a range of members from sorted set into another key',
    complexity:
      'O(log(N)+M) with N being the number of elements in the sorted set and M the number of elements stored into the destination key.',
    syntax: 'dst:key src:key min max [sortby=BYSCORE|BYLEX] [REV] [limit=LIMIT offset count]',
  },
  {
    name: 'zrank',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.0.0',
    summary: 'Determine the index of a member in a sorted set',
    complexity: 'O(log(N))',
    syntax: 'key member [WITHSCORE]',
  },
  {
    name: 'zrevrank',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.0.0',
    summary: 'Determine the index of a member in a sorted set, with scores ordered from high to low',
    complexity: 'O(log(N))',
    syntax: 'key member [WITHSCORE]',
  },
  {
    ...removeRange,
    name: 'zremrangebyrank',
    since: '2.0.0',
    summary: 'Remove all members in a sorted set within the given indexes',
    syntax: 'key start stop:integer',
  },
  {
    ...removeRange,
    name: 'zremrangebyscore',
    since: '1.2.0',
    summary: 'Remove all members in a sorted set within the given scores',
    syntax: 'key min:double max:double',
  },
  {
    ...removeRange,
    name: 'zremrangebylex',
    since: '2.8.9',
    summary: 'Remove all members in a sorted set between the given lexicographical range',
    syntax: 'key min max',
  },
  {
    name: 'zpopmin',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access delete' },
    since: '5.0.0',
    summary: 'Remove and return members with the lowest scores in a sorted set',
    complexity:
      'O(log(N)*M) with N being the number of elements in the sorted set, and M being the number of elements popped.',
    syntax: 'key [count]',
  },
  {
    name: 'zpopmax',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access delete' },
    since: '5.0.0',
    summary: 'Remove and return members with the highest scores in a sorted set',
    complexity:
      'O(log(N)*M) with N being the number of elements in the sorted set, and M being the number of elements popped.',
    syntax: 'key [count]',
  },
  {
    name: 'zmpop',
    flags: 'write movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 1, flags: 'RW access delete' },
    since: '7.0.0',
    summary: 'Remove and return members with scores in a sorted set',
    complexity:
      'O(K) + O(M*log(N)) where K is the number of provided keys, N being the number of elements in the sorted set, and M being the number of elements popped.',
    syntax: 'numkeys:integer key... (where=MIN|MAX) [COUNT count]',
    event: (args) => (isWord(argumentAfterKeys(args, 1), 'MAX') ? 'zpopmax' : 'zpopmin'),
  },
  {
    name: 'zrandmember',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '6.2.0',
    summary: 'Get one or multiple random elements from a sorted set',
    complexity: 'O(N) where N is the number of elements returned',
    syntax: 'key [options=count [WITHSCORES]]',
    differs:
      'With a negative count the reply is limited to 1,048,576 members and 16 MiB; a larger one fails with `out of range`.',
  },
  {
    name: 'zunion',
    flags: 'readonly movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 1, flags: 'RO access' },
    since: '6.2.0',
    summary: 'Add multiple sorted sets',
    complexity:
      'O(N)+O(M*log(M)) with N being the sum of the sizes of the input sorted sets, and M being the number of elements in the resulting sorted set.',
    syntax:
      'numkeys:integer key... [WEIGHTS weight:integer...] [aggregate=AGGREGATE SUM|MIN|MAX] [WITHSCORES]',
  },
  {
    name: 'zunionstore',
    flags: 'write denyoom movablekeys',
    keys: { first: 1, last: 1, step: 1, countAt: 2, flags: 'OW update; RO access' },
    since: '2.0.0',
    summary: 'Add multiple sorted sets and store the resulting sorted set in a new key',
    complexity:
      'O(N)+O(M log(M)) with N being the sum of the sizes of the input sorted sets, and M being the number of elements in the resulting sorted set.',
    syntax:
      'destination numkeys:integer key... [WEIGHTS weight:integer...] [aggregate=AGGREGATE SUM|MIN|MAX]',
  },
  {
    name: 'zinter',
    flags: 'readonly movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 1, flags: 'RO access' },
    since: '6.2.0',
    summary: 'Intersect multiple sorted sets',
    complexity:
      'O(N*K)+O(M*log(M)) worst case with N being the smallest input sorted set, K being the number of input sorted sets and M being the number of elements in the resulting sorted set.',
    syntax:
      'numkeys:integer key... [WEIGHTS weight:integer...] [aggregate=AGGREGATE SUM|MIN|MAX] [WITHSCORES]',
  },
  {
    name: 'zinterstore',
    flags: 'write denyoom movablekeys',
    keys: { first: 1, last: 1, step: 1, countAt: 2, flags: 'OW update; RO access' },
    since: '2.0.0',
    summary: 'Intersect multiple sorted sets and store the resulting sorted set in a new key',
    complexity:
      'O(N*K)+O(M*log(M)) worst case with N being the smallest input sorted set, K being the number of input sorted sets and M being the number of elements in the resulting sorted set.',
    syntax:
      'destination numkeys:integer key... [WEIGHTS weight:integer...] [aggregate=AGGREGATE SUM|MIN|MAX]',
  },
  {
    name: 'zintercard',
    flags: 'readonly movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 1, flags: 'RO access' },
    since: '7.0.0',
    summary: 'Intersect multiple sorted sets and return the cardinality of the result',
    complexity:
      'O(N*K) worst case with N being the smallest input sorted set, K being the number of input sorted sets.',
    syntax: 'numkeys:integer key... [LIMIT limit:integer]',
  },
  {
    name: 'zdiff',
    flags: 'readonly movablekeys',
    keys: { first: 0, last: 0, step: 0, countAt: 1, flags: 'RO access' },
    since: '6.2.0',
    summary: 'Subtract multiple sorted sets',
    complexity:
      'O(L + (N-K)log(N)) worst case where L is the total number of elements in all the sets, N is the size of the first set, and K is the size of the result set.',
    syntax: 'numkeys:integer key... [WITHSCORES]',
  },
  {
    name: 'zdiffstore',
    flags: 'write denyoom movablekeys',
    keys: { first: 1, last: 1, step: 1, countAt: 2, flags: 'OW update; RO access' },
    since: '6.2.0',
    summary: 'Subtract multiple sorted sets and store the resulting sorted set in a new key',
    complexity:
      'O(L + (N-K)log(N)) worst case where L is the total number of elements in all the sets, N is the size of the first set, and K is the size of the result set.',
    syntax: 'destination numkeys:integer key...',
  },
  {
    name: 'zscan',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.8.0',
    summary: 'Incrementally iterate sorted sets elements and associated scores',
    complexity:
      'O(1) for every call. O(N) for a complete iteration, including enough command calls for the cursor to return back to 0. N is the number of elements inside the collection.',
    syntax: 'key cursor [MATCH pattern] [COUNT count] [NOSCORES]',
  },
]);

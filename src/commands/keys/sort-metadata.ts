/** Metadata of SORT and SORT_RO. `src/commands/core/command.ts` documents the fields. */

import type { CommandSpec } from '../core/command.ts';

const complexity =
  'O(N+M*log(M)) where N is the number of elements and M the number of returned ones, and a read of each key that a pattern names';
const differs =
  'The keys that `BY` and `GET` name may lie in any slots, but for a transaction or script. `ALPHA` compares bytes, whatever the language. What is not sorted comes in its own order, sets in that of bytes. With several `GET`, elements times patterns may be 1,000,000 at most. The values that `BY` or `GET` find may be 512 MiB together.';

export const SORT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'sort',
    arity: -2,
    flags: 'write denyoom movablekeys',
    keys: {
      ...{ first: 1, last: 1, step: 1 },
      after: { words: ['STORE'], from: 2 },
      isVague: true,
      flags: 'RO access; RO access; OW update',
    },
    categories: 'write set sortedset list slow dangerous',
    group: 'generic',
    since: '1.0.0',
    summary: 'Sort the elements of a list, set or sorted set',
    complexity,
    syntax:
      'key [by-pattern=BY pattern] [limit=LIMIT offset count] [get-pattern=GET pattern]... [order=ASC|DESC] [sorting=ALPHA] [STORE destination]',
    order: 'update',
    differs: `${differs} Atomic if all keys lie in one slot (the hash tag of a pattern stands before its star) and elements times patterns are at most 5,000. Otherwise the keys are read one by one, and the result is stored afterwards.`,
  },
  {
    name: 'sort_ro',
    arity: -2,
    flags: 'readonly movablekeys',
    keys: { first: 1, last: 1, step: 1, isVague: true, flags: 'RO access; RO access' },
    categories: 'read set sortedset list slow dangerous',
    group: 'generic',
    since: '7.0.0',
    summary: 'Sort the elements of a list, set or sorted set, and store nothing',
    complexity,
    syntax:
      'key [by-pattern=BY pattern] [limit=LIMIT offset count] [get-pattern=GET pattern]... [order=ASC|DESC] [sorting=ALPHA]',
    order: 'read',
    differs,
  },
];

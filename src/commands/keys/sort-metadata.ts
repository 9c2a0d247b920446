/** Metadata of SORT and SORT_RO. `src/commands/table/command.ts` documents the fields. */

import type { CommandSpec } from '../table/command.ts';

const complexity =
  'O(N+M*log(M)) where N is the number of elements and M the number returned, plus one read for each key that a pattern refers to';
const differs =
  'The keys that `BY` and `GET` refer to may be in any slot, except in a transaction or script. `ALPHA` compares bytes and ignores the locale. Unsorted results keep their stored order, which is byte order for sets. With several `GET` options, elements times patterns is limited to 1,000,000. The values read by `BY` or `GET` are limited to 512 MiB in total.';

export const SORT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'sort',
    arity: -2,
    flags: 'write denyoom movablekeys',
    keys: {
      first: 1,
      last: 1,
      step: 1,
      after: { words: ['STORE'], from: 2 },
      isIncomplete: true,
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
    differs: `${differs} Atomic if all keys are in one slot (the hash tag of each pattern precedes its asterisk) and elements times patterns is at most 5,000. Otherwise the keys are read one by one, and the result is stored afterwards.`,
  },
  {
    name: 'sort_ro',
    arity: -2,
    flags: 'readonly movablekeys',
    keys: { first: 1, last: 1, step: 1, isIncomplete: true, flags: 'RO access; RO access' },
    categories: 'read set sortedset list slow dangerous',
    group: 'generic',
    since: '7.0.0',
    summary: 'Sort the elements of a list, set or sorted set (read-only)',
    complexity,
    syntax:
      'key [by-pattern=BY pattern] [limit=LIMIT offset count] [get-pattern=GET pattern]... [order=ASC|DESC] [sorting=ALPHA]',
    order: 'read',
    differs,
  },
];

/** Metadata of SORT and SORT_RO. `src/commands/table/command.ts` documents the fields. */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

const complexity =
  'O(N+M*log(M)) where N is the number of elements and M the number returned, plus one read for each key that a pattern refers to';
const differs =
  'The keys that `BY` and `GET` refer to may be in any slot, except in a transaction or script that is confined to one slot. `ALPHA` compares bytes and ignores the locale. Unsorted results keep their stored order, which is byte order for sets. With several `GET` options, elements times patterns is limited to 1,000,000. The values read by `BY` or `GET` are limited to 512 MiB in total. In the mode `atomic`, a SORT that accesses a linearizable key is atomic or is refused: its keys must be able to share a transaction, and `BY` and `GET` together may read 250,000 keys, or fewer with a memory budget below 1.3 GiB. That limit also applies inside MULTI and scripts. Any other SORT is atomic if one transaction can access its keys, the collection is small, and elements times patterns is at most 5,000. Otherwise its keys are read one by one.';

export const SORT_COMMANDS: readonly CommandSpec[] = commandFamily('generic', [
  {
    name: 'sort',
    flags: 'write denyoom movablekeys',
    keys: {
      first: 1,
      last: 1,
      step: 1,
      after: { words: ['STORE'], from: 2 },
      isIncomplete: true,
      flags: 'RO access; RO access; OW update',
    },
    barrierOptions: ['BY', 'GET'],
    categories: 'write set sortedset list slow dangerous',
    since: '1.0.0',
    summary: 'Sort the elements of a list, set or sorted set',
    complexity,
    syntax:
      'key [by-pattern=BY pattern] [limit=LIMIT offset count] [get-pattern=GET pattern]... [order=ASC|DESC] [sorting=ALPHA] [STORE destination]',
    differs: `${differs} The result is then stored afterwards.`,
  },
  {
    name: 'sort_ro',
    flags: 'readonly movablekeys',
    keys: { first: 1, last: 1, step: 1, isIncomplete: true, flags: 'RO access; RO access' },
    barrierOptions: ['BY', 'GET'],
    categories: 'read set sortedset list slow dangerous',
    since: '7.0.0',
    summary: 'Sort the elements of a list, set or sorted set (read-only)',
    complexity,
    syntax:
      'key [by-pattern=BY pattern] [limit=LIMIT offset count] [get-pattern=GET pattern]... [order=ASC|DESC] [sorting=ALPHA]',
    differs,
  },
]);

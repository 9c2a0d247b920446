/** Metadata of the HyperLogLog commands. The fields are described in `src/commands/table/command.ts`. */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

/** Listed so that ACL rules written for Redis can name them. */
const redisInternal = {
  since: '2.8.9',
  summary: 'Not supported: an internal command of the Redis test suite',
  refusal: 'it is an internal command of the Redis test suite',
  complexity: 'O(1)',
  order: 'free',
} as const;

export const HYPERLOGLOGS_COMMANDS: readonly CommandSpec[] = commandFamily('hyperloglog', [
  {
    name: 'pfadd',
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW insert' },
    since: '2.8.9',
    summary: 'Add elements to a HyperLogLog, which estimates the number of distinct elements',
    complexity: 'O(1) to add every element',
    syntax: 'key [element]...',
  },
  {
    name: 'pfcount',
    flags: 'readonly',
    keys: { first: 1, last: -1, step: 1, flags: 'RW access' },
    since: '2.8.9',
    summary: 'Estimate the number of distinct elements in the union of HyperLogLogs',
    complexity: 'O(N) where N is the number of keys',
    syntax: 'key...',
    differs: 'Never writes: the estimate is not cached in the value.',
  },
  {
    name: 'pfmerge',
    flags: 'write denyoom',
    keys: { first: 1, last: -1, step: 1, flags: 'RW access insert; RO access' },
    since: '2.8.9',
    summary: 'Merge HyperLogLogs into the destination key',
    complexity: 'O(N) to merge N HyperLogLogs',
    syntax: 'destkey:key [sourcekey:key]...',
    differs: 'Elements added to the destination concurrently are preserved.',
  },
  {
    ...redisInternal,
    name: 'pfdebug',
    flags: 'write denyoom admin',
    keys: { first: 2, last: 2, step: 1, flags: 'RW access' },
    syntax: 'subcommand key',
    order: 'update',
  },
  {
    ...redisInternal,
    name: 'pfselftest',
    flags: 'admin',
  },
]);

/** Metadata of the transaction commands. See `commands.ts`. */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

export const TRANSACTIONS_COMMANDS: readonly CommandSpec[] = commandFamily('transactions', [
  {
    name: 'multi',
    flags: 'noscript loading stale fast allow_busy',
    since: '1.2.0',
    summary: 'Mark the start of a transaction block',
    complexity: 'O(1)',
    order: 'in-turn',
  },
  {
    name: 'exec',
    flags: 'noscript loading stale skip_slowlog',
    since: '1.2.0',
    summary: 'Execute all commands issued after MULTI',
    complexity: 'Depends on commands in the transaction',
    order: 'barrier',
    differs: 'Atomic unless it is [split by slot](../coding/transactions.md#transactions-across-slots).',
  },
  {
    name: 'discard',
    flags: 'noscript loading stale fast allow_busy',
    since: '2.0.0',
    summary: 'Discard all commands issued after MULTI',
    complexity: 'O(1)',
    order: 'in-turn',
  },
  {
    name: 'watch',
    flags: 'noscript loading stale fast allow_busy',
    keys: { first: 1, last: -1, step: 1, flags: 'RO' },
    since: '2.2.0',
    summary: 'Watch the given keys to determine execution of the MULTI/EXEC block',
    complexity: 'O(1)',
    syntax: 'key...',
    order: 'read',
    differs:
      'A command that leaves a key unchanged, such as `APPEND` of an empty string, does not abort the transaction. Deleting a key that has recently expired does, and so does a flush of the database of an absent key.',
  },
  {
    name: 'unwatch',
    flags: 'noscript loading stale fast allow_busy',
    since: '2.2.0',
    summary: 'Forget about all watched keys',
    complexity: 'O(1)',
    order: 'free',
  },
]);

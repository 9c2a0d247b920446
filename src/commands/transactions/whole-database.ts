/**
 * Sends a transaction that has commands on all keys of a database, such as FLUSHDB and DBSIZE. Its leader locks those databases,
 * and `whole-database-steps.ts` executes the commands there.
 */

import type { RequestOptions } from '../../node/api/api.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { hasLinearizablePolicy } from '../execution/transaction-scope.ts';
import type { QueuedCommand } from '../session/queued-commands.ts';
import type { Call, Command } from '../table/command.ts';
import { accessesAllKeys, databasesOf, isFlush } from './whole-database-steps.ts';

function commandOf({ context }: Call, { index }: QueuedCommand): Command {
  return context.table.all[index]!;
}

/**
 * Returns true if the only command of a transaction that accesses data needs no transaction. A flush is one by itself. A listing
 * is exact only in one, but runs on its own where that would be refused.
 */
export function runsAlone(call: Call, queued: QueuedCommand): boolean {
  const command = commandOf(call, queued);
  if (!accessesAllKeys(command)) return false;
  return isFlush(command) || !hasLinearizablePolicy(call, databasePrefix(queued.database));
}

/** Adds to the options of a transaction what its commands on all keys need. */
export function withWholeDatabases(
  call: Call,
  options: RequestOptions,
  commands: readonly QueuedCommand[],
): RequestOptions {
  const own = commands.filter((queued) => accessesAllKeys(commandOf(call, queued)));
  if (own.length === 0) return options;
  const flushes = own.flatMap((queued) => {
    const command = commandOf(call, queued);
    return isFlush(command) ? databasesOf(command, queued.database) : [];
  });
  return {
    ...options,
    spansSlots: true,
    ...(flushes.length === 0 ? {} : { flushes: [...new Set(flushes)] }),
  };
}

/** Drops this node's cached counts of the databases that a transaction may have flushed. */
export function forgetCounts({ context: { statistics } }: Call, { flushes = [] }: RequestOptions): void {
  if (flushes.length > 0) statistics.keyCount.flushed();
  for (const database of flushes) statistics.keyspaceCache.flushed(database);
}

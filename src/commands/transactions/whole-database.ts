/**
 * Sends a transaction that has commands on all keys of a database, such as FLUSHDB and DBSIZE. Its leader locks those databases,
 * and `whole-database-steps.ts` executes the commands there.
 */

import type { RequestOptions } from '../../node/api/api.ts';
import type { ErrorReply } from '../../resp/value.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { errorReply } from '../error-replies.ts';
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
  if (isFlush(command) || call.node.hasOlderMember === true) return true;
  return !hasLinearizablePolicy(call, databasePrefix(queued.database));
}

/**
 * Returns the refusal of a transaction that a command on all keys cannot be part of.
 * @param commands its commands that access data
 */
export function wholeDatabaseErrorOf(call: Call, commands: readonly QueuedCommand[]): ErrorReply | undefined {
  const command = commands.map((queued) => commandOf(call, queued)).find(accessesAllKeys);
  if (command === undefined || call.node.hasOlderMember !== true) return undefined;
  return errorReply(
    `TRYAGAIN ${command.fullName.toUpperCase()} cannot be part of a transaction while a node runs release 0.5.0; nothing was written; finish the upgrade`,
  );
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

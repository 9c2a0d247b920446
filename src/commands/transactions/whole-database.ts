/** The commands that access all keys of a database, such as FLUSHDB and DBSIZE, inside MULTI/EXEC. */

import type { ErrorReply } from '../../resp/value.ts';
import { errorReply } from '../error-replies.ts';
import type { QueuedCommand } from '../session/queued-commands.ts';
import type { Call, Command } from '../table/command.ts';

export function accessesAllKeys({ takesPolicy, spec, fullName }: Command): boolean {
  return takesPolicy && spec.keys === undefined && spec.refusal === undefined && !fullName.endsWith('|help');
}

/**
 * Returns the refusal of a transaction that a command on all keys cannot be part of.
 * @param commands its commands that access data
 */
export function wholeDatabaseErrorOf(call: Call, commands: readonly QueuedCommand[]): ErrorReply | undefined {
  const command = commands.map(({ index }) => call.context.table.all[index]!).find(accessesAllKeys);
  if (command === undefined) return undefined;
  const name = command.fullName.toUpperCase();
  return errorReply(
    `ERR ${name} cannot be part of this transaction; nothing was written; send it on its own`,
  );
}

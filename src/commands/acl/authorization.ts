/** Checks the commands of connections, transactions and scripts against a user's permissions, and logs the denials. */

import { BYTES_EMPTY, type ByteString, byteString } from '../../base/bytes.ts';
import { ErrorReply } from '../../resp/value.ts';
import type { Account } from '../../users/account.ts';
import { commandNeed, databaseNeed, type Need } from '../../users/needs.ts';
import { type Denial, formatDenial, replyOfDenial } from '../../users/permissions.ts';
import { categoriesOfCommand } from '../../users/selector.ts';
import { refuse } from '../arguments.ts';
import { describeSession } from '../connection/client.ts';
import type { Session } from '../session/session.ts';
import type { Call, Command, CommandContext, CommandLookup } from '../table/command.ts';
import { keysOf } from '../table/key-specs.ts';
import { feedNeed, needsOfCommand } from './command-needs.ts';
import type { DenialContext } from './denial-log.ts';

/**
 * A connection may be in a database that its user may not select, if the user or its rules have changed since. It can then only
 * run the commands that concern the connection itself, such as SELECT and RESET.
 */
function needsOfDatabase({ queued, database: selected }: Session, command: Command): readonly Need[] {
  const database = queued?.database ?? selected;
  if (database === 0 || categoriesOfCommand(command).has('connection')) return [];
  return [databaseNeed(database)];
}

function denialOfCall({ session, context, command, args, isOverridden }: Call): Denial | undefined {
  const { account } = session;
  if (account.permissions === undefined) return undefined;
  const { table } = context;
  const prefix = isOverridden ? [commandNeed(table.findFull('dure.with')!)] : [];
  // The change feed needs a permission of its own, and none for its key. A queued command can only read a stored key.
  const readsFeed =
    command.readsFeed && session.queued === undefined && context.node.changes.status !== undefined;
  const own = readsFeed ? [{ ...commandNeed(command), args }, feedNeed(table)] : needsOfCommand(table, args);
  return account.denialOf([...prefix, ...own, ...needsOfDatabase(session, command)]);
}

/** Returns true if the user's current permissions allow the call. */
export function isPermitted(call: Call): boolean {
  return denialOfCall(call) === undefined;
}

/** Like `isPermitted`, for a command on one key that has no `Call`. */
export function isFastPathPermitted(
  { account, database }: Session,
  command: Command,
  args: readonly Uint8Array[],
): boolean {
  if (account.permissions === undefined) return true;
  return account.meets([
    { kind: 'command', command, args, keys: [byteString(args[1]!)] },
    databaseNeed(database),
  ]);
}

/** Records a denial for ACL LOG. */
export function recordDenial(
  { context, node, session }: Pick<Call, 'context' | 'node' | 'session'>,
  denial: Denial,
  where: DenialContext,
  user: ByteString = session.account.name,
): void {
  const client = describeSession(session, node.wall(), node.monotonic());
  context.scripts.denials.record(
    { ...denial, context: where, user, database: session.database, client },
    node.wall(),
  );
}

/** Returns the NOPERM error for a call and logs the denial, or returns undefined if the call is allowed. */
export function permissionError(call: Call): ErrorReply | undefined {
  const denial = denialOfCall(call);
  if (denial === undefined) return undefined;
  const { session } = call;
  recordDenial(call, denial, session.queued === undefined ? 'toplevel' : 'multi');
  return replyOfDenial(denial, session.account.name);
}

const reasonsOfExec: Readonly<Record<Denial['reason'], string>> = {
  command: 'no permission to execute the command or subcommand',
  key: 'no permission to touch the specified keys',
  channel: 'no permission to access one of the channels used as arguments',
  auth: 'no permission',
};

/** Checks a queued command again at EXEC, because permissions may have changed since it was queued. */
export function permissionErrorInTransaction(
  exec: Call,
  args: readonly Uint8Array[],
): ErrorReply | undefined {
  const { account, database } = exec.session;
  if (account.permissions === undefined) return undefined;
  // The transaction begins in the connection's database, and each of its SELECTs is checked as a command.
  const denial = account.denialOf([...needsOfCommand(exec.context.table, args), databaseNeed(database)]);
  if (denial === undefined) return undefined;
  recordDenial(exec, denial, 'multi');
  return new ErrorReply(
    'NOPERM',
    `ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed for the following reason: ${reasonsOfExec[denial.reason]}`,
  );
}

/**
 * Checks a command that a script calls.
 * @param session returns a placeholder for the caller's connection, which may be on another node
 */
export function permissionErrorInScript(
  { table, scripts }: Pick<CommandContext, 'table' | 'scripts'>,
  account: Account,
  args: readonly Uint8Array[],
  wall: number,
  session: () => Session,
): ErrorReply | undefined {
  if (account.permissions === undefined) return undefined;
  const denial = account.denialOf(needsOfCommand(table, args));
  if (denial === undefined) return undefined;
  const { name } = account;
  const client = describeSession(session(), wall, 0);
  // The script may have selected any database.
  scripts.denials.record({ ...denial, context: 'lua', user: name, database: undefined, client }, wall);
  return new ErrorReply('ERR', `ACL failure in script: ${formatDenial(denial, name)}`);
}

/** For `redis.acl_check_cmd`, which logs nothing and accepts a call with too few arguments: only the keys that it has are checked. */
export function isPermittedInScript(
  table: CommandLookup,
  account: Account,
  command: Command,
  args: readonly Uint8Array[],
): boolean {
  const { arity, keys } = command.spec;
  if (args.length >= Math.abs(arity)) return account.meets(needsOfCommand(table, args));
  const padded = [...args, ...Array.from({ length: Math.abs(arity) - args.length }, () => BYTES_EMPTY)];
  const givenKeys = keys === undefined ? [] : keysOf(command, padded).filter((key) => key !== '');
  return account.meets([{ kind: 'command', command, args, keys: givenKeys }]);
}

/** Returns true if the call may read keys of its database that it does not name. */
export function mayReadAll({ session, command }: Call): boolean {
  return session.account.meets([{ kind: 'all-values', via: command }]);
}

/** Refuses a call that needs more than its arguments show, and logs the denial. @throws CommandError */
export function requireOfCall(call: Call, needs: readonly Need[]): void {
  const { account } = call.session;
  const denial = account.denialOf(needs);
  if (denial === undefined) return;
  recordDenial(call, denial, 'toplevel');
  refuse(replyOfDenial(denial, account.name));
}

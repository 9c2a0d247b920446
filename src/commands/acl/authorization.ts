/**
 * Checks commands against a user's permissions (`src/users/permissions.ts`).
 *
 * A command is checked together with its arguments. Nested commands, such as the steps of DURE.TRANSACT, are
 * checked too.
 */

import { BYTES_EMPTY, type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { ErrorReply } from '../../resp/value.ts';
import type { Account } from '../../users/account.ts';
import {
  type AccessRequest,
  type Denial,
  formatDenial,
  type Permissions,
  replyOfDenial,
} from '../../users/permissions.ts';
import { feedAccessOf } from '../changes/visible-feed.ts';
import { describeSession } from '../connection/client.ts';
import type { Session } from '../session/session.ts';
import {
  type Call,
  type Command,
  type CommandContext,
  type CommandLookup,
  findSubcommand,
} from '../table/command.ts';
import { keysOf } from '../table/key-specs.ts';
import { collectionCommandOf, type Step } from '../transactions/conditional.ts';
import type { DenialContext } from './denial-log.ts';

/** The command whose permissions apply to each DURE.TRANSACT step. */
const commandOfStep: Readonly<Record<Exclude<Step['name'], 'COMMAND'>, string>> = {
  EXISTS: 'exists',
  ABSENT: 'exists',
  VERSION: 'dure.get',
  VALUE: 'get',
  GET: 'get',
  SET: 'set',
  PEXPIRE: 'pexpire',
  DEL: 'del',
  INCRBY: 'incrby',
  PATCH: 'set',
  KEEPTTL: 'exists',
};

const getName = bytesOf('get');

/** Returns the name and the further arguments of a step's command, or undefined if the step is malformed. */
function commandTokensOf(word: string, argument: Uint8Array): readonly Uint8Array[] | undefined {
  if (word === 'COMMAND') return collectionCommandOf(argument);
  if (!Object.hasOwn(commandOfStep, word)) return undefined;
  const name = bytesOf(commandOfStep[word as keyof typeof commandOfStep]);
  return word === 'SET' || word === 'PATCH' || word === 'PEXPIRE' || word === 'INCRBY'
    ? [name, argument]
    : [name];
}

/** Returns the access request of each step of DURE.TRANSACT. A malformed step needs full access to its key. */
function accessRequestsOfSteps(
  table: CommandLookup,
  transact: Command,
  args: readonly Uint8Array[],
): AccessRequest[] {
  const requests: AccessRequest[] = [];
  for (let at = 1; at + 2 < args.length; at += 3) {
    const key = args[at]!;
    const word = byteString(args[at + 1]!).toUpperCase();
    const tokens = commandTokensOf(word, args[at + 2]!);
    const command = tokens === undefined ? transact : table.find(tokens[0]!)!;
    requests.push({ command, args: tokens?.toSpliced(1, 0, key) ?? args, keys: [byteString(key)] });
    // The outcome of a patch reveals the value.
    if (word === 'PATCH')
      requests.push({ command: table.find(getName)!, args: [getName, key], keys: [byteString(key)] });
  }
  return requests;
}

/** Returns all access requests that a command implies. The argument count must match its arity. */
export function accessRequestsOf(
  table: CommandLookup,
  args: readonly Uint8Array[],
): readonly AccessRequest[] {
  const named = table.find(args[0]!)!;
  const command = (args.length > 1 ? findSubcommand(named, args[1]!) : undefined) ?? named;
  if (command.fullName !== 'dure.transact') return [{ command, args, keys: keysOf(command, args) }];
  return [{ command, args, keys: [] }, ...accessRequestsOfSteps(table, command, args)];
}

function denialOfCall({ session, context, command, args, isOverridden }: Call): Denial | undefined {
  const { permissions } = session.account;
  if (permissions === undefined) return undefined;
  const { table } = context;
  const prefix = isOverridden ? table.findFull('dure.with')! : undefined;
  const requests = prefix === undefined ? [] : [{ command: prefix, args: [], keys: [] }];
  // The change feed needs a permission of its own, and none for its key. A queued command can only read a stored key.
  const readsFeed =
    command.readsFeed && session.queued === undefined && context.node.changes.status !== undefined;
  const own = readsFeed ? [{ command, args, keys: [] }, feedAccessOf(table)] : accessRequestsOf(table, args);
  return firstDenial(permissions, [...requests, ...own]);
}

export function firstDenial(
  permissions: Permissions,
  requests: readonly AccessRequest[],
): Denial | undefined {
  for (const each of requests) {
    const denial = permissions.denialOf(each);
    if (denial !== undefined) return denial;
  }
  return undefined;
}

/** Returns true if the user's current permissions allow the call. */
export function isPermitted(call: Call): boolean {
  return denialOfCall(call) === undefined;
}

/** Records a denial for ACL LOG. */
export function recordDenial(
  { context, node, session }: Pick<Call, 'context' | 'node' | 'session'>,
  denial: Denial,
  where: DenialContext,
  user: ByteString = session.account.name,
): void {
  const client = describeSession(session, node.wall(), node.monotonic());
  context.scripts.denials.record({ ...denial, context: where, user, client }, node.wall());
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
  const { permissions } = exec.session.account;
  const denial =
    permissions === undefined
      ? undefined
      : firstDenial(permissions, accessRequestsOf(exec.context.table, args));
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
  { name, permissions }: Account,
  args: readonly Uint8Array[],
  wall: number,
  session: () => Session,
): ErrorReply | undefined {
  const denial =
    permissions === undefined ? undefined : firstDenial(permissions, accessRequestsOf(table, args));
  if (denial === undefined) return undefined;
  scripts.denials.record(
    { ...denial, context: 'lua', user: name, client: describeSession(session(), wall, 0) },
    wall,
  );
  return new ErrorReply('ERR', `ACL failure in script: ${formatDenial(denial, name)}`);
}

/** For `redis.acl_check_cmd`, which logs nothing and accepts a call with too few arguments: only the keys that it has are checked. */
export function isPermittedInScript(
  table: CommandLookup,
  { permissions }: Account,
  command: Command,
  args: readonly Uint8Array[],
): boolean {
  if (permissions === undefined) return true;
  const { arity, keys } = command.spec;
  if (args.length >= Math.abs(arity))
    return firstDenial(permissions, accessRequestsOf(table, args)) === undefined;
  const padded = [...args, ...Array.from({ length: Math.abs(arity) - args.length }, () => BYTES_EMPTY)];
  const givenKeys = keys === undefined ? [] : keysOf(command, padded).filter((key) => key !== '');
  return permissions.denialOf({ command, args, keys: givenKeys }) === undefined;
}

/** Returns true if the call may read keys that it does not name. */
export function mayReadAll({ session, command, args }: Call): boolean {
  const { permissions } = session.account;
  return permissions === undefined || permissions.canReadAllKeys({ command, args });
}

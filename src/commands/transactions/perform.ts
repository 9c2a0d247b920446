/** Runs the handler of one command on a view of its keys: at their leader or coordinator, or on a snapshot of local rows. */

import { assertInCommand, CommandAssertionError } from '../../base/assert.ts';
import type { ByteString } from '../../base/bytes.ts';
import type { Steps, Stepwise } from '../../base/steps.ts';
import type { KeysApi, NodeApi } from '../../node/api/api.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Account } from '../../users/account.ts';
import type { UserRegistry } from '../acl/user-registry.ts';
import type { SentinelMasters } from '../cluster/sentinel-masters.ts';
import { replyOfThrown } from '../error-replies.ts';
import type { OutboxMessage } from '../execution/outbox.ts';
import type { Statistics } from '../monitoring/statistics.ts';
import { NO_CLIENT } from '../scripting/caller.ts';
import type { ScriptsContext } from '../scripting/scripts-context.ts';
import type { ServerContext } from '../server/server-context.ts';
import { Session } from '../session/session.ts';
import {
  Call,
  type CallRunner,
  type Command,
  type CommandContext,
  type CommandLookup,
  type Handler,
} from '../table/command.ts';
import { storedKeysOf } from '../table/key-specs.ts';
import { TransactionKeys } from './transaction-keys.ts';

function noServerAccess(): never {
  throw new CommandAssertionError('a command in a transaction accesses only its keys');
}

/**
 * The context of commands inside a transaction or script. They can access only their keys, not the
 * connection or the node.
 */
export class TransactionContext implements CommandContext {
  readonly table: CommandLookup;
  readonly statistics: Statistics;
  readonly outbox: OutboxMessage[] = [];
  readonly scripts: ScriptsContext;

  constructor(table: CommandLookup, statistics: Statistics, scripts: ScriptsContext) {
    this.table = table;
    this.statistics = statistics;
    this.scripts = scripts;
  }

  get node(): NodeApi {
    return noServerAccess();
  }

  get users(): UserRegistry {
    return noServerAccess();
  }

  get masters(): SentinelMasters {
    return noServerAccess();
  }

  get server(): ServerContext {
    return noServerAccess();
  }
}

const link = {
  close: () => {},
  push: () => {},
  afterReplies: () => {},
  countRejected: () => {},
  overfull: false,
};
const noBytes = { inputBytesQueued: 0, outputBytesQueued: 0, inputBytes: 0, outputBytes: 0 };
export const NO_LINK: Session['link'] = { ...link, ...noBytes };
const sharedSessions: Session[] = [];

/**
 * Returns the session for commands that need nothing of the caller's connection. A command that pauses still reads its
 * database and protocol afterwards, so each pair has its own.
 */
function sharedSessionOf(database: number, protocol: 2 | 3): Session {
  const at = 2 * database + protocol - 2;
  sharedSessions[at] ??= new Session({ ...NO_CLIENT, authenticated: true }, NO_LINK);
  return sharedSessions[at];
}

/** The environment of the commands in a transaction. */
export interface ExecutionContext {
  readonly context: CommandContext;
  readonly data: KeysApi;
  readonly database: number;
  readonly protocol: 2 | 3;
  /** The calling user. */
  readonly account: Account;
  /** Set if a command may be a script of a restricted user. */
  readonly session?: Session | undefined;
  /** The commands are those that a script calls. */
  readonly isScript?: true;
  /** See `CallRunner`. */
  readonly longReplies: 'unchanged' | undefined;
}

/** Runs one call, which replies synchronously or at the end of its steps. */
class ViewRunner implements CallRunner {
  readonly context: CommandContext;
  readonly data: KeysApi;
  readonly longReplies: 'unchanged' | undefined;
  reply: RespValue | undefined = undefined;

  constructor({ context, data, longReplies }: ExecutionContext) {
    this.context = context;
    this.data = data;
    this.longReplies = longReplies;
  }

  run(): void {}

  finish(call: Call, reply: RespValue | undefined): void {
    call.replied = true;
    this.reply = reply;
  }
}

function ignoreReply(): void {}

/** Executes one command and returns its reply. */
export function perform(
  execution: ExecutionContext,
  command: Command,
  args: readonly Uint8Array[],
  keys: readonly ByteString[] = storedKeysOf(command, args, execution.database),
  handler: Handler = command.handler!,
): Stepwise<RespValue> {
  const { data, database, protocol, account, session = sharedSessionOf(database, protocol) } = execution;
  const runner = new ViewRunner(execution);
  session.database = database;
  session.protocol = protocol;
  session.account = account;
  const call = new Call(runner, session, command, args, keys, undefined, ignoreReply);
  try {
    if (data instanceof TransactionKeys)
      data.beginCommand(command.fullName, args, keys, execution.isScript === true);
    handler(call);
  } catch (error) {
    return replyOfFailed(data, error);
  }
  if (runner.reply !== undefined) return runner.reply;
  assertInCommand(data instanceof TransactionKeys, 'a command without a view replies synchronously');
  return finishCommand(data, runner);
}

function* finishCommand(data: TransactionKeys, runner: ViewRunner): Steps<RespValue> {
  try {
    for (let steps = data.takeSteps(); steps !== undefined; steps = data.takeSteps()) yield* steps;
    yield* data.endLongCommand();
  } catch (error) {
    return replyOfFailed(data, error);
  }
  assertInCommand(runner.reply !== undefined, 'a command on a view has replied after its steps');
  return runner.reply;
}

export function replyOfFailed(data: KeysApi, error: unknown): RespValue {
  // A failure of the view aborts the whole transaction, however the command handled it.
  if (data instanceof TransactionKeys && data.failure !== undefined) throw data.failure;
  return replyOfThrown(error);
}

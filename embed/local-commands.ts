/**
 * Executes the application's collection commands with the same handlers that serve Redis clients, but without
 * a connection. Failures are reported as the node's own errors instead of RESP error replies.
 */

import { RETRYABLE_CODES } from '../client/backoff.ts';
import type { WaitHandle } from '../client/blocking-commands.ts';
import type { Argument } from '../client/connection.ts';
import { DureError } from '../client/errors.ts';
import { unreachable } from '../src/base/assert.ts';
import { utf8Bytes } from '../src/base/bytes.ts';
import { CodedError, type Outcome } from '../src/base/errors.ts';
import type { UserRegistry } from '../src/commands/acl/user-registry.ts';
import { BlockedClients } from '../src/commands/blocking/blocked-clients.ts';
import type { SentinelMasters } from '../src/commands/cluster/sentinel-masters.ts';
import { CommandError } from '../src/commands/error-replies.ts';
import { HANDLERS } from '../src/commands/handlers.ts';
import { COMMANDS } from '../src/commands/metadata.ts';
import { Statistics } from '../src/commands/monitoring/statistics.ts';
import type { ScriptsContext } from '../src/commands/scripting/scripts-context.ts';
import type { ServerContext } from '../src/commands/server/server-context.ts';
import { Session } from '../src/commands/session/session.ts';
import { Call, type CallRunner, type CommandContext, findCommand } from '../src/commands/table/command.ts';
import { CommandTable } from '../src/commands/table/command-lookup.ts';
import { storedKeysOf } from '../src/commands/table/key-specs.ts';
import type { NodeApi, RequestOptions } from '../src/node/api/api.ts';
import { ErrorReply, NULL_ARRAY, PackedReply, type RespValue } from '../src/resp/value.ts';
import { type Done, errorOf } from './local-call.ts';

const table = new CommandTable(COMMANDS, HANDLERS, new Map());
/** Polling interval for blocked commands. */
const pollMs = 5;

const nullLink = {
  close: () => {},
  push: () => {},
  afterReplies: () => {},
  countRejected: () => {},
  overfull: false,
  inputBytesQueued: 0,
  outputBytesQueued: 0,
  inputBytes: 0,
  outputBytes: 0,
};

/** A command call that reports a failure as a `CodedError` instead of a RESP error reply. */
class EmbeddedCall extends Call {
  readonly #done: Done<RespValue>;

  constructor(done: Done<RespValue>, ...rest: ConstructorParameters<typeof Call>) {
    super(...rest);
    this.#done = done;
  }

  override fail(error: CodedError): void {
    this.replied = true;
    this.#done(error, null);
  }
}

const unusedByCollections = 'collection commands do not use the server context' as never;

export class LocalCommands {
  readonly #node: NodeApi;
  readonly #database: number;
  readonly #context: CommandContext;
  readonly #blockedClients: BlockedClients;
  /** Shared by all non-blocking commands. */
  readonly #session: Session;
  #checks: (() => boolean)[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(node: NodeApi, scripts: ScriptsContext, database: number) {
    this.#node = node;
    this.#database = database;
    this.#context = {
      node,
      table,
      scripts,
      statistics: new Statistics(table.all.length),
      get users(): UserRegistry {
        return unreachable(unusedByCollections);
      },
      get masters(): SentinelMasters {
        return unreachable(unusedByCollections);
      },
      get server(): ServerContext {
        return unreachable(unusedByCollections);
      },
    };
    this.#blockedClients = new BlockedClients(node, { poll: (check) => this.#poll(check) });
    this.#session = this.#newSession();
  }

  #newSession(): Session {
    const options = { id: 0, address: '', localAddress: '', createdAt: 0, authenticated: true };
    const session = new Session(options, nullLink);
    session.database = this.#database;
    session.protocol = 3;
    return session;
  }

  #poll(check: () => boolean): void {
    this.#checks.push(check);
    this.#timer ??= setInterval(() => {
      this.#checks = this.#checks.filter((each) => !each());
      if (this.#checks.length > 0) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
    }, pollMs);
  }

  run(command: readonly Argument[], options: RequestOptions, outcome: Outcome, done: Done<RespValue>): void {
    this.#run(command, options, outcome, done, this.#session, undefined);
  }

  /** Executes a blocking command until it completes or `handle` is stopped. */
  wait(
    command: readonly Argument[],
    options: RequestOptions,
    outcome: Outcome,
    handle: WaitHandle,
  ): Promise<RespValue> {
    return new Promise((resolve, reject) => {
      const session = this.#newSession();
      const done: Done<RespValue> = (error, value) => {
        if (error === undefined) resolve(value);
        else reject(error instanceof CodedError ? errorOf(error, outcome, false) : error);
      };
      handle.stop = () => session.unblock?.(false);
      this.#run(command, options, outcome, done, session, this.#blockedClients);
    });
  }

  #run(
    commandArgs: readonly Argument[],
    options: RequestOptions,
    outcome: Outcome,
    done: Done<RespValue>,
    session: Session,
    blockedClients: BlockedClients | undefined,
  ): void {
    const args = commandArgs.map((arg) => (typeof arg === 'string' ? utf8Bytes(arg) : arg));
    const finish = (call: Call, reply: RespValue | undefined): void => {
      call.replied = true;
      if (reply instanceof ErrorReply) done(errorOfReply(reply, outcome), null);
      else if (reply instanceof PackedReply) done(undefined, reply.unpacked());
      else done(undefined, reply === undefined || reply === NULL_ARRAY ? null : reply);
    };
    const runner: CallRunner = {
      context: this.#context,
      data: this.#node,
      finish,
      run: () => {},
      ...(blockedClients === undefined ? {} : { blockedClients }),
    };
    const command = findCommand(table, args)!;
    const keys = storedKeysOf(command, args, this.#database);
    const call = new EmbeddedCall(done, runner, session, command, args, keys, options, () => {});
    try {
      command.handler!(call);
    } catch (error) {
      if (call.replied) throw error;
      if (error instanceof CommandError) call.reply(error.reply);
      else if (error instanceof CodedError) call.fail(error);
      else throw error;
    }
  }

  /** Stops polling for blocked commands. */
  close(): void {
    clearInterval(this.#timer);
    this.#checks = [];
  }
}

/** Converts an error reply to a `DureError`. `UNKNOWN` always has an unknown outcome. */
function errorOfReply({ code, text }: ErrorReply, outcome: Outcome): DureError {
  return new DureError(code, code === 'UNKNOWN' ? 'unknown' : outcome, RETRYABLE_CODES.has(code), text);
}

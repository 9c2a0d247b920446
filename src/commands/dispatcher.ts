/**
 * The dispatcher takes a command from its arguments to its reply.
 *
 * It looks the command up, rejects malformed or forbidden commands with the errors of Redis, orders the
 * commands of each connection (`src/commands/core/pipeline-order.ts`), and calls the handler.
 *
 * The server may submit pipelined commands without waiting for replies. It sends the replies in command
 * order, whatever order they complete in. A reply must be encoded as soon as it and all earlier replies are
 * complete, because HELLO changes the protocol of the replies after it.
 */

import { assert } from '../base/assert.ts';
import type { ByteString } from '../base/bytes.ts';
import { byteString, utf8Bytes, utf8Text } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { Slab } from '../base/slab.ts';
import { KEY_BYTES_MAX, type KeysApi, type NodeApi, type RequestOptions } from '../node/api/api.ts';
import { ErrorReply, type RespValue, SimpleString } from '../resp/value.ts';
import { databaseOf, databasePrefix } from '../ring/databases.ts';
import { slotOf } from '../ring/slots.ts';
import { AUDIT_OFF, type Audit } from './acl/audit.ts';
import { isPermitted, refusalByRights } from './acl/permission.ts';
import { UserBook } from './acl/user-registry.ts';
import { WaitingClients } from './core/blocked-clients.ts';
import {
  Call,
  type CallRunner,
  type Command,
  type CommandContext,
  type Complete,
  findSubcommand,
} from './core/command.ts';
import { CommandTable } from './core/command-lookup.ts';
import { CommandError, ERROR_NO_AUTH, errorReply, replyOfError } from './core/error-replies.ts';
import { databaseNamed, keysOf, refusalOfKey, storedKeysOf } from './core/key-specs.ts';
import { mayShareProgram, VALUE_GROUPS } from './core/multi-key.ts';
import type { Footprint } from './core/pipeline-order.ts';
import { PolicyPrefix, prefixArgumentsMin } from './core/policy-prefix.ts';
import { TRANSACTION_BYTES_MAX } from './core/queued-commands.ts';
import { redirectionOf } from './core/redirect.ts';
import type { ScriptsContext } from './core/scripts-context.ts';
import type { ServerFacts } from './core/server-context.ts';
import type { Session } from './core/session.ts';
import { HANDLERS, INSTANTS } from './handlers.ts';
import { COMMANDS } from './metadata.ts';
import type { Activity } from './monitoring/activity.ts';
import { CallNotes } from './monitoring/call-recorder.ts';
import { Statistics } from './monitoring/statistics.ts';
import { holdMessagesBehind, refusalOfListener } from './pubsub/commands.ts';
import { NOT_QUEUED, performTogether } from './transactions/commands.ts';

const noKeys: readonly ByteString[] = [];
/** How many bytes of an unknown command's name, and of its arguments, Redis quotes in the error. */
const unknownBytesShown = 128;
const errorNested = errorReply('ERR DURE.WITH cannot be nested');
const errorOverfull = errorReply(
  'TRYAGAIN the node buffers as much as it allows for its clients; nothing was done; try again later',
);
const errorWithInTransaction = errorReply(
  'ERR DURE.WITH is not allowed inside a transaction, which has one policy; set it with DURE.CONSISTENCY before MULTI',
);
const errorNotInTransaction = errorReply('ERR Command not allowed inside a transaction');
const errorTransactionTooLarge = errorReply(
  `ERR a transaction may have ${TRANSACTION_BYTES_MAX} bytes of arguments at most; EXEC will discard it`,
);
const errorSelectInTransaction = errorReply(
  'ERR a transaction cannot change the database: use SELECT before MULTI; EXEC will discard the transaction',
);
const QUEUED = new SimpleString('QUEUED');

/** The most pipelined scripts batched into one transaction, which blocks its node while it runs. */
const scriptsTogetherMax = 16;

export class Dispatcher implements CallRunner {
  readonly context: CommandContext;
  /** DURE.WITH, which is a prefix rather than a command. */
  readonly #with: Command;
  readonly #prefix = new PolicyPrefix();
  readonly waiting: WaitingClients;
  readonly #notes: CallNotes;

  constructor(node: NodeApi, facts: ServerFacts, scripts: ScriptsContext, audit: Audit = AUDIT_OFF) {
    const table = new CommandTable(COMMANDS, HANDLERS, audit.isOfKeys ? new Map() : INSTANTS);
    const users = new UserBook({ node, facts, table });
    this.context = {
      node,
      facts,
      table,
      scripts,
      users,
      audit,
      statistics: new Statistics(table.all.length),
    };
    scripts.server = this.context;
    this.#with = table.findFull('dure.with')!;
    this.waiting = new WaitingClients(node, facts);
    this.#notes = new CallNotes(this.statistics, () => node.wall());
  }

  get data(): KeysApi {
    return this.context.node;
  }

  get statistics(): Statistics {
    return this.context.statistics;
  }

  /** The largest reply to GET, for sizing the server's buffers. */
  get replyBytesMax(): number {
    return this.context.node.pairBytesMax;
  }

  /**
   * Executes a command.
   * @param args the command name and its arguments. They are not retained, so the caller may reuse their
   *   bytes
   * @param complete called exactly once, possibly before `execute` returns, with `undefined` if the client
   *   disabled replies. The bytes of the reply are valid until the next command is executed
   */
  execute(session: Session, args: readonly Uint8Array[], complete: Complete): void {
    if (session.gate.isShut) {
      const own = copied(args);
      session.gate.wait(() => this.#begin(session, own, complete));
    } else this.#begin(session, args, complete);
  }

  #begin(session: Session, args: readonly Uint8Array[], complete: Complete): void {
    const { context } = this;
    context.statistics.commandsProcessed++;
    session.commandCount++;
    const command = context.table.find(args[0]!);
    if (command === this.#with) this.#executeWith(session, args, complete);
    else this.#enter(session, command, args, undefined, complete);
  }

  /** Parses the `DURE.WITH` prefix, and executes the command after it under that policy. */
  #executeWith(session: Session, args: readonly Uint8Array[], complete: Complete): void {
    const { table, node } = this.context;
    const prefix = this.#with;
    if (args.length < prefixArgumentsMin) {
      this.#refuse(session, prefix, wrongArity(prefix), complete);
      return;
    }
    const read = this.#prefix.read(args, node.replicas);
    if (read instanceof ErrorReply) {
      this.#refuse(session, prefix, read, complete);
      return;
    }
    const own = args.slice(read.commandAt);
    const command = table.find(own[0]!);
    if (command === prefix) {
      this.#refuse(session, prefix, errorNested, complete);
      return;
    }
    this.statistics.calls[prefix.index]!++;
    this.#enter(session, command, own, read.options, complete);
  }

  /**
   * Validates a command and adds it to the connection's pipeline.
   * @param options the request options from `DURE.WITH`, if any
   */
  #enter(
    session: Session,
    found: Command | undefined,
    args: readonly Uint8Array[],
    options: RequestOptions | undefined,
    complete: Complete,
  ): void {
    let command = found;
    if (command === undefined) {
      this.#refuse(session, undefined, unknownCommand(args), complete);
      return;
    }
    if (command.subcommands !== undefined && args.length > 1) {
      const subcommand = findSubcommand(command, args[1]!);
      if (subcommand === undefined) {
        this.#refuse(session, command, unknownSubcommand(command, args[1]!), complete);
        return;
      }
      command = subcommand;
    }
    const { arity } = command.spec;
    if (arity < 0 ? args.length < -arity : args.length !== arity) {
      this.#refuse(session, command, wrongArity(command), complete);
      return;
    }
    if (options !== undefined && !command.takesPolicy) {
      this.#refuse(session, command, noPolicy(command), complete);
      return;
    }
    if (command.instant !== undefined && this.#answerNow(session, command, args, options, complete)) return;
    const named = command.spec.keys === undefined ? noKeys : keysOf(command, args);
    for (const key of named) {
      const error = refusalOfKey(key);
      if (error === undefined) continue;
      this.#refuse(session, command, error, complete);
      return;
    }
    const keys = storedKeysOf(command, args, session.database, named);
    const mayWait = session.queued !== undefined || command.flags.has('blocking');
    const own = copied(args, mayWait ? undefined : slab);
    const call = new Call(this, session, command, own, keys, options, complete);
    if (command.selects) session.gate.shut();
    session.lane.enter(call);
  }

  /** Tries the command's fast path, and returns true if that replied. */
  #answerNow(
    session: Session,
    command: Command,
    args: readonly Uint8Array[],
    options: RequestOptions | undefined,
    complete: Complete,
  ): boolean {
    if (session.lane.pending > 0 || session.replyMode !== 'on' || session.queued !== undefined) return false;
    if (session.tracking !== undefined) return false;
    if (refusalOf(session, command) !== undefined) return false;
    const { context, statistics } = this;
    const bytes = args[command.spec.keys!.first]!;
    if (bytes.length > KEY_BYTES_MAX) return false;
    const { database, account } = session;
    if (account.rights !== undefined) {
      const asked = { command, args, keys: [byteString(bytes)] };
      // The regular path reports and logs the denial, in pipeline order.
      if (options !== undefined || account.rights.denialOf(asked) !== undefined) return false;
    }
    const key = database === 0 ? byteString(bytes) : databasePrefix(database) + byteString(bytes);
    if (databaseOf(key) !== database) return false;
    const startedAt = statistics.isTimedNext(command.index) ? context.node.monotonic() : 0;
    const requestOptions = options ?? session.requestOptions;
    const reply = command.instant!(context, session, requestOptions, key, args);
    if (reply === undefined) return false;
    if (statistics.countCall(command.index)) {
      const milliseconds = context.node.monotonic() - startedAt;
      statistics.noteTime(command.index, milliseconds);
      this.#notes.note({ session, command, args, keys: [key] }, reply, milliseconds);
    }
    statistics.activity?.noteKey(key, false);
    session.lastCommand = command.fullName;
    complete(reply);
    return true;
  }

  /** Runs a call once pipeline order allows it to start. */
  run(call: Call): void {
    const { session, command } = call;
    if (mayBeHeld(call)) {
      session.held.push(call);
      return;
    }
    if (session.listener !== undefined || session.queued !== undefined) holdMessagesBehind(call);
    call.muted = takeMuted(session);
    const isQueued = session.queued !== undefined && !NOT_QUEUED.has(command.fullName);
    const refusal = refusalOf(session, command) ?? forbidden(call) ?? (isQueued ? queue(call) : undefined);
    if (refusal !== undefined) {
      if (refusal === errorOverfull) session.link.noteRefused();
      this.#reject(session, command, refusal);
    }
    if (refusal !== undefined) this.context.audit?.note(session.asker, command, call.args, refusal);
    if (refusal !== undefined || isQueued) {
      call.replied = true;
      call.complete(call.muted ? undefined : (refusal ?? QUEUED));
      this.#leave(call);
      return;
    }
    if (this.statistics.countCall(command.index)) {
      call.startedAt = call.node.monotonic();
      session.lastCommandAt = call.startedAt;
    }
    session.lastCommand = command.fullName;
    if (this.statistics.activity !== undefined) noteKeys(this.statistics.activity, call);
    session.tracking?.begins(call);
    if (!(isUpdate(call) || isScript(call)) || !this.#runTogether(call)) this.#runAlone(call);
    if (!call.replied && call.startedAt === 0) call.waitingSince = call.node.monotonic();
  }

  #runAlone(call: Call): void {
    try {
      call.command.handler!(call);
    } catch (error) {
      if (call.replied) throw error;
      if (error instanceof CommandError) call.reply(error.reply);
      else if (error instanceof CodedError) call.reply(replyOfError(error));
      else throw error;
    }
  }

  /**
   * Runs an update and the same-slot commands queued behind it as one transaction, in one round trip. Returns
   * false if there is nothing to batch.
   */
  #runTogether(call: Call): boolean {
    const { keys, session } = call;
    if (session.lane.waiting === 0) return false;
    const slot = slotOf(keys[0]!);
    if (!isOfSlot(call, slot)) return false;
    const others = this.#takeFollowers(call, slot);
    if (others.length === 0) return false;
    performTogether([call, ...others]);
    return true;
  }

  /** Dequeues the commands that can be batched with a call. */
  #takeFollowers(call: Call, slot: number): readonly Call[] {
    const { session } = call;
    // Batched reads would bypass client-side caching tracking.
    if (session.tracking !== undefined || !mayShareProgram(call)) return [];
    let bytes = bytesOfArguments(call);
    let scripts = isScript(call) ? 1 : 0;
    const joins = (next: Footprint): boolean => {
      if (!(next instanceof Call) || next.keys.length === 0 || !isOfSlot(next, slot)) return false;
      if ((!isUpdate(next) && !isPlainRead(next) && !isScript(next)) || !isPermitted(next)) return false;
      if (!mayShareProgram(next)) return false;
      bytes += bytesOfArguments(next);
      if (isScript(next)) scripts++;
      return bytes <= TRANSACTION_BYTES_MAX && scripts <= scriptsTogetherMax;
    };
    const others = session.lane.takeNext(joins) as Call[];
    for (const other of others) {
      if (session.listener !== undefined) holdMessagesBehind(other);
      other.muted = takeMuted(session);
      if (this.statistics.countCall(other.command.index)) other.startedAt = call.startedAt;
      if (this.statistics.activity !== undefined) noteKeys(this.statistics.activity, other);
    }
    return others;
  }

  takeAlike({ session, command }: Call): readonly Call[] {
    const isAlike = (next: Footprint): boolean =>
      next instanceof Call && next.command === command && isPermitted(next);
    const alike = session.lane.takeNext(isAlike) as Call[];
    for (const call of alike) {
      call.muted = takeMuted(session);
      this.statistics.countCall(command.index);
      if (this.statistics.activity !== undefined) noteKeys(this.statistics.activity, call);
    }
    return alike;
  }

  finish(call: Call, given: RespValue | undefined): void {
    assert(!call.replied, 'a command is answered once');
    call.replied = true;
    const isRefused = given instanceof ErrorReply && given.code === 'LOADING';
    const reply = isRefused ? (redirectionOf(call) ?? given) : given;
    const { statistics } = this;
    const { index } = call.command;
    const since = call.startedAt > 0 ? call.startedAt : call.waitingSince;
    if (since > 0) {
      const milliseconds = call.node.monotonic() - since;
      if (call.startedAt > 0) statistics.noteTime(index, milliseconds);
      this.#notes.note(call, reply, milliseconds);
    }
    if (reply instanceof ErrorReply) {
      statistics.failed[index]!++;
      statistics.noteError(reply.code);
    }
    call.session.tracking?.ended(call, reply);
    this.context.audit?.note(call.session.asker, call.command, call.args, reply);
    call.complete(call.muted ? undefined : reply);
    this.#leave(call);
  }

  /**
   * Removes a completed call from the pipeline, and releases the commands that waited for its change of
   * database.
   */
  #leave(call: Call): void {
    const { session, command } = call;
    session.lane.leave(call);
    if (command.selects) session.gate.open();
  }

  /**
   * Replies with an error without executing anything. The reply keeps pipeline order, because a CLIENT REPLY
   * may be queued before it.
   */
  #refuse(session: Session, command: Command | undefined, reply: ErrorReply, complete: Complete): void {
    const { lane } = session;
    const refusal: Footprint = {
      keys: noKeys,
      mode: 'read',
      barrier: false,
      afterWrites: false,
      overlaps: false,
      start: () => {
        // Do not reveal to unauthenticated clients which policies are valid.
        const isPrivate = command === this.#with && !session.authenticated;
        const said = isPrivate ? ERROR_NO_AUTH : command?.fullName === 'exec' ? abortedBy(reply) : reply;
        this.#reject(session, command, said);
        if (command?.fullName === 'exec') session.endTransaction();
        complete(takeMuted(session) ? undefined : said);
        lane.leave(refusal);
      },
    };
    lane.enter(refusal);
  }

  #reject(session: Session, command: Command | undefined, reply: ErrorReply): void {
    if (session.queued !== undefined) session.queued.isSpoilt = true;
    if (command !== undefined) this.statistics.rejected[command.index]!++;
    this.statistics.noteError(reply.code);
  }
}

/**
 * Returns an error if the state of the connection or of the node's buffers forbids the command, whatever its
 * arguments.
 */
function refusalOf(session: Session, command: Command): ErrorReply | undefined {
  if (!session.authenticated) return command.beforeAuth ? undefined : ERROR_NO_AUTH;
  if (session.listener !== undefined) {
    const refusal = refusalOfListener(session, command);
    if (refusal !== undefined) return command.fullName === 'exec' ? abortedBy(refusal) : refusal;
  }
  // Reject only data commands: rejecting MULTI, SELECT or CLIENT REPLY would change the meaning of the
  // commands after it.
  if (!command.takesPolicy) return undefined;
  return session.link.overfull ? errorOverfull : undefined;
}

/** Returns an error if the ACL denies the call. A denied EXEC discards its transaction. */
function forbidden(call: Call): ErrorReply | undefined {
  const refusal = refusalByRights(call);
  if (refusal === undefined || call.command.fullName !== 'exec') return refusal;
  call.session.endTransaction();
  return abortedBy(refusal);
}

/**
 * Returns true for a read-modify-write that can be batched with others. A transaction has one policy, so
 * `DURE.WITH` prevents batching.
 */
function isUpdate(call: Call): boolean {
  const { mode, barrier, isOverridden, command } = call;
  return mode === 'update' && !barrier && !isOverridden && VALUE_GROUPS.has(command.spec.group);
}

/** Returns true if the call runs a script or function with declared keys. */
function isScript({ command, keys, isOverridden }: Call): boolean {
  return command.spec.group === 'scripting' && keys.length > 0 && !isOverridden;
}

/**
 * Returns true if the call should wait for the rest of the buffered input, so that commands on the same slot
 * can share its round trip.
 */
function mayBeHeld(call: Call): boolean {
  const { hasMoreInput, replyMode, queued, listener } = call.session;
  if (!hasMoreInput || replyMode !== 'on' || queued !== undefined) return false;
  // A subscriber's commands must start in order; see `src/commands/core/message-order.ts`.
  return (listener === undefined || listener.size === 0) && (isUpdate(call) || isScript(call));
}

function isOfSlot({ keys }: Call, slot: number): boolean {
  return keys.every((key) => slotOf(key) === slot);
}

function noteKeys(activity: Activity, { keys, command }: Call): void {
  for (const key of keys) activity.noteKey(key, command.flags.has('write'));
}

/** Returns true if the call only reads a key's value or row metadata. */
function isPlainRead({ command, mode, isOverridden }: Call): boolean {
  const isOfValue = VALUE_GROUPS.has(command.spec.group) && !command.fullName.includes('|');
  return mode === 'read' && !isOverridden && !command.barrier && isOfValue;
}

function bytesOfArguments({ args }: Call): number {
  return args.reduce((sum, { length }) => sum + length + 4, 0);
}

/** Queues a command for EXEC. Returns an error if it cannot be queued. */
function queue(call: Call): ErrorReply | undefined {
  const { session, command, args, keys } = call;
  if (call.isOverridden) return errorWithInTransaction;
  if (command.flags.has('no_multi')) return errorNotInTransaction;
  const redirection = redirectionOf(call);
  if (redirection !== undefined) return redirection;
  if (command.selects && databaseNamed(args[1]!) !== session.database) return errorSelectInTransaction;
  return session.queued!.add({ index: command.index, args, keys }) ? undefined : errorTransactionTooLarge;
}

/** Returns the reply to a rejected EXEC, which discards the transaction. */
function abortedBy(reply: ErrorReply): ErrorReply {
  const why = reply.code === 'ERR' ? reply.message : reply.text;
  return new ErrorReply('EXECABORT', `Transaction discarded because of: ${why}`);
}

/** Returns true if CLIENT REPLY suppresses the reply to the starting command. Consumes a SKIP. */
function takeMuted(session: Session): boolean {
  if (session.replyMode === 'on') return false;
  if (session.replyMode === 'skip-next') session.replyMode = 'on';
  return true;
}

function unknownCommand(args: readonly Uint8Array[]): ErrorReply {
  let shown = '';
  let left = unknownBytesShown;
  for (let i = 1; i < args.length && left > 0; i++) {
    const text = shownText(args[i]!, left);
    shown += `'${text}' `;
    left -= utf8Bytes(text).length + 3;
  }
  const name = shownText(args[0]!, unknownBytesShown);
  return errorReply(`ERR unknown command '${name}', with args beginning with: ${shown}`);
}

/** Formats client input as Redis quotes it in an error: truncated at the first zero byte or at `bytesMax`. */
function shownText(bytes: Uint8Array, bytesMax: number): string {
  const zero = bytes.indexOf(0);
  return utf8Text(bytes.subarray(0, Math.min(bytesMax, zero < 0 ? bytes.length : zero)));
}

function unknownSubcommand(command: Command, name: Uint8Array): ErrorReply {
  const shown = shownText(name, unknownBytesShown);
  return errorReply(`ERR unknown subcommand '${shown}'. Try ${command.spec.name.toUpperCase()} HELP.`);
}

function noPolicy({ fullName }: Command): ErrorReply {
  return errorReply(`ERR '${fullName}' does not access data, so DURE.WITH cannot set a policy for it`);
}

/** Holds the arguments of short-lived commands. */
const slab = new Slab();

/**
 * Copies the arguments into one buffer, because the command may have to wait.
 * @param from the slab to allocate from, for a short-lived command
 */
function copied(args: readonly Uint8Array[], from?: Slab): Uint8Array[] {
  let length = 0;
  for (const arg of args) length += arg.length;
  const bytes = from === undefined ? new Uint8Array(length) : from.take(length);
  let at = bytes.byteOffset;
  return args.map((arg) => {
    const own = new Uint8Array(bytes.buffer, at, arg.length);
    own.set(arg);
    at += arg.length;
    return own;
  });
}

function wrongArity(command: Command): ErrorReply {
  return errorReply(`ERR wrong number of arguments for '${command.fullName}' command`);
}

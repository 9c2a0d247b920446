/**
 * The types of the command layer: a command's metadata (`CommandSpec`), its prepared form (`Command`) and one
 * invocation (`Call`).
 *
 * The metadata (name, arity, keys, arguments, complexity) is written once, in the metadata file of the
 * command's folder. Lookup, validation, pipeline ordering, COMMAND, COMMAND DOCS and
 * docs/reference/commands.md all derive from it. The behaviour is a handler, registered under the same name
 * in `src/commands/handlers.ts`.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Steps } from '../../base/steps.ts';
import type { KeysApi, NodeApi, RequestOptions } from '../../node/api/api.ts';
import { EVENTS_NEW } from '../../node/api/events.ts';
import { decoded, inProtocol } from '../../resp/long-reply.ts';
import { EncodedReply, type RespValue } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import { isWord } from '../arguments.ts';
import type { BlockedClients } from '../blocking/blocked-clients.ts';
import { runsInOwnSite } from '../cluster/own-site.ts';
import { CommandError, internalErrorReply, replyOfError, replyOfThrown } from '../error-replies.ts';
import type { OutboxMessage } from '../execution/outbox.ts';
import type { ScriptsContext, ServerState } from '../scripting/scripts-context.ts';
import { variantWith } from '../session/option-variants.ts';
import {
  type Footprint,
  GROUP_NONE,
  type KeyMode,
  type SentStage,
  type Stage,
  type Wait,
  type WriteRank,
} from '../session/order-rules.ts';
import type { Session } from '../session/session.ts';

/**
 * The positions of the keys among the arguments, as COMMAND INFO reports them. The command name is argument
 * 0.
 */
export interface KeySpec {
  readonly first: number;
  /** A negative index counts from the end. */
  readonly last: number;
  readonly step: number;
  /**
   * The index of the `numkeys` argument. `first`, `last` and `step` are then 0, or describe one key before
   * it.
   */
  readonly countAt?: number;
  /** The distance between the keys after `numkeys`, if each has a value. */
  readonly countedStep?: 2;
  /** Keywords that introduce a second key, such as STORE in GEORADIUS. The last occurrence counts. */
  readonly after?: { readonly words: readonly string[]; readonly from: number };
  /**
   * Only the first key has a fixed position; the others depend on its contents or may appear anywhere (SORT).
   */
  readonly isIncomplete?: true;
  /** A keyword after which the first half of the arguments are keys, such as STREAMS in XREAD. */
  readonly halfAfter?: { readonly word: string; readonly from: number };
  /**
   * The key flags of COMMAND INFO, such as `RW access update`. Keys that are used differently have one set
   * each, separated by `; `.
   */
  readonly flags: string;
}

/** The metadata of a command or subcommand. A metadata file may omit some fields; see `CommandDefinition`. */
export interface CommandSpec {
  /** Lower case. A subcommand omits the name of its container. */
  readonly name: string;
  /** The number of arguments, including the name. A negative arity is a minimum. */
  readonly arity: number;
  /** The flags of COMMAND INFO, as Redis names them, separated by spaces. */
  readonly flags: string;
  /**
   * The tips of COMMAND INFO, separated by spaces; cluster clients route by them. The tip that sends a
   * keyspace-wide command to all shards is omitted, because any node answers for the whole cluster.
   */
  readonly tips?: string;
  readonly keys?: KeySpec;
  /**
   * Set if the arguments are channels: to publish to (the first argument only), to subscribe to, or patterns.
   */
  readonly channels?: 'publish' | 'subscribe' | 'pattern';
  /** ACL categories without `@`, separated by spaces. */
  readonly categories: string;
  /** For example `string` or `server`. COMMAND DOCS reports it under Redis's name for it, `group`. */
  readonly family: string;
  readonly since: string;
  readonly summary: string;
  readonly complexity: string;
  /** The arguments in the notation of `syntax.ts`. */
  readonly syntax: string;
  /**
   * How the command is ordered within a pipeline; see `order-rules.ts`. `plain-write` is a `write` with
   * the minimum number of arguments, and an `update` with more. `after-writes` waits for all earlier writes.
   * `in-turn` reads or changes only the connection's state, and replies at once. Omitted for a container.
   */
  readonly order?: KeyMode | 'plain-write' | 'after-writes' | 'in-turn' | 'free' | 'barrier';
  /** Set for a command that is a barrier only with one of these options, because it may then block, or access other keys. */
  readonly barrierOptions?: readonly string[];
  /** Set for a command that adds to an index or a queue; see `WriteRank`. Scripts have the rank 1, and other commands 0. */
  readonly rank?: WriteRank;
  /**
   * The keyspace event for each collection that the command changes: a name, a function that returns one, or null for no event.
   * Defaults to the command's name. The function is called only after a change, so its arguments are valid.
   */
  readonly event?: string | null | ((args: readonly Uint8Array[], keyIndex: number) => string);
  /** How it differs from Redis, for docs/reference/commands.md. */
  readonly differs?: string;
  /** Why the command is unsupported. This is its only reply, and its entry in docs/reference/commands.md. */
  readonly refusal?: string;
  readonly subcommands?: readonly CommandSpec[];
}

/** The command table as handlers see it. Implemented in `command-lookup.ts`. */
export interface CommandLookup {
  /** Top-level commands. */
  readonly commands: readonly Command[];
  /** All commands and subcommands, by `index`. */
  readonly all: readonly Command[];
  /** Looks up a command by name, ignoring case. */
  find(name: Uint8Array): Command | undefined;
  /** Looks up a command by full name, such as `get` or `client|list`, ignoring case. */
  findFull(fullName: string): Command | undefined;
}

/** The user and client address of a request. */
export interface Requester {
  readonly user: ByteString;
  readonly from: string;
}

/** Records which user did what. Implemented in `src/commands/acl/audit.ts`. */
export interface AuditLog {
  /** True if commands on keys are logged too. */
  readonly includesKeyCommands: boolean;
  /**
   * Records a completed command.
   * @param args the command name and its arguments
   */
  logCommand(
    requester: Requester,
    command: Command,
    args: readonly Uint8Array[],
    reply: RespValue | undefined,
  ): void;
  /**
   * Records an action.
   * @param outcome `done`, or an error code
   */
  logAction(requester: Requester, action: string, detail: string, outcome: string): void;
}

/** The services available to every call. */
export interface CommandContext extends ServerState {
  readonly table: CommandLookup;
  readonly scripts: ScriptsContext;
  /** Omitted inside a transaction or script, whose originating command is logged instead. */
  readonly audit?: AuditLog;
  /** Set inside a transaction or script: buffers published messages until the writes are acknowledged. */
  readonly outbox?: OutboxMessage[];
}

/**
 * Executes a call and invokes `call.reply` exactly once, now or later. May throw a `CommandError` before it
 * replies.
 */
export type Handler = (call: Call) => void;

/**
 * The fast path of a single-key command: replies synchronously, without a `Call` or pipeline ordering, if no
 * other node is needed. Returns undefined to fall back to the handler. The next write may overwrite the bytes
 * of the reply.
 */
export type FastPathHandler = (
  context: CommandContext,
  session: Session,
  options: RequestOptions,
  key: ByteString,
  args: readonly Uint8Array[],
) => RespValue | undefined;

/** A command prepared for execution. */
export interface Command {
  readonly spec: CommandSpec;
  /** For example `get` or `client|list`. */
  readonly fullName: string;
  /** The index of the command in `Statistics`. */
  readonly index: number;
  /** Undefined for a container that only has subcommands. */
  readonly handler: Handler | undefined;
  /** Tried first if the connection has no command in flight. */
  readonly fastPath: FastPathHandler | undefined;
  readonly subcommands: ReadonlyMap<string, Command> | undefined;
  readonly flags: ReadonlySet<string>;
  readonly mode: KeyMode;
  /** With more arguments than this, the command is an `update` regardless of `mode`. */
  readonly plainArguments: number;
  readonly barrier: boolean;
  /** Waits for earlier writes, so that a client that it notifies can read them. */
  readonly afterWrites: boolean;
  /** See `order-rules.ts`. */
  readonly rank: WriteRank;
  /** Allowed before authentication. */
  readonly beforeAuth: boolean;
  /**
   * May appear in SLOWLOG and COMMANDLOG. Blocking commands do not, because their wait is not slowness, nor do those that
   * may contain a password (AUTH, HELLO, ACL, CONFIG).
   */
  readonly isLogged: boolean;
  /** Changes the connection's database, so later commands wait for it. */
  readonly selects: boolean;
  /** One of its arguments names the database of its second key. */
  readonly namesDatabase: boolean;
  /** Accesses data, so it accepts a policy override. */
  readonly takesPolicy: boolean;
  /** Only reads the values of the keys that it names, starting with their rows, so it may wait for a read barrier. */
  readonly readsRows: boolean;
  /** Only reads, and its handler needs a second request if it finds a large value or collection. */
  readonly readsValue: boolean;
  /** It names exactly one key, as its first argument. */
  readonly hasOneKey: boolean;
  /** It is the variant of XREAD or XRANGE that serves the change feed while that is on. */
  readonly readsFeed: boolean;
}

/** Receives the reply, or `undefined` if none is to be sent (CLIENT REPLY OFF). */
export type Complete = (reply: RespValue | undefined) => void;

/** Runs calls and receives their replies. */
export interface CallRunner {
  readonly context: CommandContext;
  /** The key space that calls operate on. */
  readonly data: KeysApi;
  run(call: Call): void;
  /** See `Footprint`. Omitted if the calls are not in a pipeline. */
  classify?(call: Call): void;
  keepsOrder?(call: Call): boolean;
  /** The call on whose behalf the calls run. */
  readonly outer?: Call;
  /** Omitted where commands must not block, as in a transaction. */
  readonly blockedClients?: BlockedClients;
  /** See `Call.takeSameCommand`. */
  takeSameCommand?(call: Call): readonly Call[];
  /**
   * What `finish` gets for an `EncodedReply`: the same, or one in the client's protocol if the session takes it. By
   * default it gets the decoded values.
   */
  readonly longReplies?: 'unchanged' | 'for-client' | undefined;
  finish(call: Call, reply: RespValue | undefined): void;
}

/** The prefix `DURE.ONCE` of a command; see `src/commands/once/`. */
export interface RequestId {
  readonly name: ByteString;
  /** See `IdempotencyRecord`. */
  readonly time: number;
  /** An earlier attempt may have run. */
  readonly isRetry: boolean;
  /** See `IdempotencyRecord`. */
  readonly isPoll?: boolean;
}

/** One invocation of a command. */
export class Call implements Footprint {
  readonly #runner: CallRunner;
  readonly session: Session;
  readonly command: Command;
  readonly args: readonly Uint8Array[];
  readonly keys: readonly ByteString[];
  keyCount: number;
  readonly mode: KeyMode;
  /** The request options from `DURE.WITH`, if any. */
  readonly #override: RequestOptions | undefined;
  /**
   * Receives the reply. Replaced when the call starts, if its connection has subscriptions
   * (`message-order.ts`).
   */
  complete: Complete;
  /** The monotonic start time in milliseconds, or 0 if the call is not timed. */
  startedAt = 0;
  /** See `Session.arrivedAt`. */
  arrivedAt = 0;
  /** For the slow log: the monotonic time at which an untimed call began to wait for its reply. */
  waitingSince = 0;
  /** The client disabled the reply with CLIENT REPLY. */
  muted = false;
  replied = false;
  /** It may change the connection's database, so later commands wait at `Session.gate`. */
  closesGate = false;
  /** A bug has ended the call, so the callbacks that remain are ignored. */
  isAborted = false;
  /** The handler has had the means to make a request. */
  #hasUsedNode = false;
  stage: Stage = 'waiting';
  group: number = GROUP_NONE;
  waitsFor: Wait = 'conflicts';
  publishes = false;
  #overlaps: boolean | undefined;
  #keepsOrder: boolean | undefined;
  /** The dispatcher has admitted and counted it. It starts a second time if the transaction that combines it with others fails. */
  isAdmitted = false;
  requestId: RequestId | undefined;
  /** The connection's options, and what the call has gained and spent by waiting for a read barrier. */
  optionsAfterBarrier: RequestOptions | undefined = undefined;
  /** Set until a call of several keys starts, if its barrier has passed: the options of its snapshot. */
  snapshotOptions: RequestOptions | undefined = undefined;

  constructor(
    runner: CallRunner,
    session: Session,
    command: Command,
    args: readonly Uint8Array[],
    keys: readonly ByteString[],
    override: RequestOptions | undefined,
    complete: Complete,
    requestId?: RequestId,
  ) {
    this.requestId = requestId;
    this.#runner = runner;
    this.session = session;
    this.command = command;
    this.args = args;
    this.keys = keys;
    this.keyCount = keys.length;
    // A blind write of several keys or with an id may run as a transaction, which later writes must not overtake.
    const isTransaction = command.mode === 'write' && (keys.length > 1 || requestId !== undefined);
    const isUpdate = args.length > command.plainArguments || isTransaction;
    this.mode = isUpdate ? 'update' : command.mode;
    this.#override = override;
    this.complete = complete;
  }

  get context(): CommandContext {
    this.#hasUsedNode = true;
    return this.#runner.context;
  }

  /** True if the call must run alone in its pipeline. A command that declares zero keys may access any key. */
  get barrier(): boolean {
    const { barrier, spec, readsFeed } = this.command;
    const { barrierOptions } = spec;
    // A name that looks like such an option costs only the overlap.
    if (barrierOptions !== undefined && !readsFeed)
      return this.args.some((arg) => barrierOptions.some((option) => isWord(arg, option)));
    return barrier || (this.keys.length === 0 && spec.keys?.countAt !== undefined);
  }

  /** True if no other command of the connection is in flight, waiting or buffered. */
  get isAlone(): boolean {
    const { pipeline, hasMoreInput } = this.session;
    return pipeline.pending <= 1 && !hasMoreInput;
  }

  get rank(): WriteRank {
    return this.command.rank;
  }

  get keepsOrder(): boolean {
    this.#keepsOrder ??= this.#runner.keepsOrder?.(this) ?? false;
    return this.#keepsOrder;
  }

  classify(): void {
    this.#runner.classify?.(this);
  }

  /** Reports that the call has made its last request of the node. Until then, or its reply, later commands of its group wait. */
  sent(stage: SentStage = 'sent'): void {
    this.session.pipeline.sent(this, stage);
  }

  /**
   * True if this blind write may overlap with others to its leaderless keys. A replica timestamps a write synchronously,
   * so two writes keep their order. That does not hold under a strict quorum, which contacts other nodes
   * first, for a forwarded write, which may take either of two routes, or with `new` events, which turn some
   * writes into updates.
   */
  get overlaps(): boolean {
    this.#overlaps ??= this.mode === 'write' && this.#isTimestampedAtOnce();
    return this.#overlaps;
  }

  #isTimestampedAtOnce(): boolean {
    const { node } = this.context;
    if ((node.eventClasses & EVENTS_NEW) !== 0) return false;
    const { policy } = this.requestOptions;
    for (const key of this.keys) {
      if ((policy ?? node.policyOf(key)).strict || !node.table.isReplica(slotOf(key), node.id)) return false;
      if (node.table.isStretched && !runsInOwnSite(node, key)) return false;
    }
    return true;
  }

  /** True if `DURE.WITH` set a policy for this command. */
  get isOverridden(): boolean {
    return this.#override !== undefined;
  }

  /** The request options from `DURE.WITH`, or else those of the connection. */
  get requestOptions(): RequestOptions {
    const options = this.#override ?? this.optionsAfterBarrier ?? this.session.requestOptions;
    return this.mode === 'update' ? optionsOfUpdate(options) : options;
  }

  get node(): NodeApi {
    return this.context.node;
  }

  /**
   * True inside a transaction or script, where the call operates on a view and has no access to
   * the node.
   */
  get isInTransaction(): boolean {
    return this.#runner.context.outbox !== undefined;
  }

  /** The key space of this call: the cluster's, or a transaction's view. */
  get data(): KeysApi {
    this.#hasUsedNode = true;
    return this.#runner.data;
  }

  /** See `CallRunner.blockedClients`. */
  get blockedClients(): BlockedClients | undefined {
    return this.#runner.blockedClients;
  }

  /** The first key. The command must have one. */
  get key(): ByteString {
    return this.keys[0]!;
  }

  /** Returns the time for TIME and stream ids. See `KeysApi.fixedTime`. */
  time(): number {
    const { data } = this;
    return data.fixedTime?.() ?? data.wall();
  }

  /** Returns 32 random bits. See `KeysApi.nextSeed`. */
  seed(): number {
    return this.data.nextSeed?.() ?? this.context.scripts.seed();
  }

  /** Returns an argument as a byte string. The command name is argument 0. */
  text(index: number): ByteString {
    return byteString(this.args[index]!);
  }

  start(): void {
    this.#runner.run(this);
  }

  /**
   * Dequeues the calls of the same command that follow in the pipeline. The caller must reply to them too,
   * and can serve all with one request to other nodes.
   */
  takeSameCommand(): readonly Call[] {
    return this.#runner.takeSameCommand?.(this) ?? [];
  }

  /** Runs a handler, and replies with the error that it throws before its reply. */
  runHandler(handler: Handler): void {
    this.#hasUsedNode = false;
    try {
      handler(this);
    } catch (thrown) {
      if (this.isInTransaction && !this.replied) this.reply(replyOfThrown(thrown));
      else this.recover(thrown);
    }
  }

  /** Returns a callback whose exceptions end this call, and do not reach the node that invokes it. */
  guarded<Args extends unknown[]>(callback: (...args: Args) => void): (...args: Args) => void {
    return (...args) => {
      try {
        if (!this.isAborted) callback(...args);
      } catch (thrown) {
        this.recover(thrown);
      }
    };
  }

  /** Ends the call after its handler, or a callback of that, has thrown. A transaction is rolled back as a whole instead. */
  recover(thrown: unknown): void {
    const isExpected = thrown instanceof CommandError || thrown instanceof CodedError;
    if (isExpected && !this.replied && !this.isInTransaction) this.reply(replyOfThrown(thrown));
    else this.abort(thrown, this.#hasUsedNode);
  }

  /** Like `recover`, where any exception is a bug, as in handling the result of a write. */
  abort(thrown: unknown, hasUsedNode = true): void {
    if (this.isInTransaction) throw thrown;
    const { outer, context } = this.#runner;
    // After its reply, the exception comes from the outer call's continuation.
    if (outer !== undefined && this.replied) outer.recover(thrown);
    else {
      context.node.reportCommandFailure(this.command.fullName, thrown);
      // The reply may be half encoded, or the connection's next command may never start.
      if (this.replied) this.session.link.close('at-once');
      else this.#finish(internalErrorReply(hasUsedNode && !this.command.flags.has('readonly')));
    }
    this.isAborted = true;
  }

  #finish(reply: RespValue | undefined): void {
    if (!this.isAborted) this.#runner.finish(this, reply);
  }

  /** Sends the reply. Must be called exactly once. */
  reply(value: RespValue): void {
    if (!(value instanceof EncodedReply) || this.#runner.longReplies === 'unchanged') this.#finish(value);
    else this.data.runSteps(this.#replyConverted(value));
  }

  *#replyConverted(long: EncodedReply): Steps<void> {
    const { link, protocol } = this.session;
    const isForClient = this.#runner.longReplies === 'for-client' && link.takesEncodedReplies === true;
    let reply: RespValue;
    try {
      reply = yield* isForClient ? inProtocol(long, protocol) : decoded(long);
    } catch (error) {
      if (!(error instanceof CodedError) || this.isInTransaction) throw error;
      // The node stops, and the command has already run.
      const outcome = this.command.flags.has('readonly') ? 'none' : 'unknown';
      reply = replyOfError(new CodedError(error.code, outcome, error.message));
    }
    this.#finish(reply);
  }

  /** Completes without a reply (CLIENT REPLY OFF and SKIP). */
  silent(): void {
    this.#finish(undefined);
  }

  /** Replies with an error that the node reported. */
  fail(error: CodedError): void {
    this.#finish(replyOfError(error));
  }
}

/** Looks up a subcommand by name, ignoring case. */
export function findSubcommand(command: Command, name: Uint8Array): Command | undefined {
  return command.subcommands?.get(byteString(name).toLowerCase());
}

/** Returns true if the command accepts this many arguments, including its name. */
export function matchesArity({ spec: { arity } }: Command, args: readonly Uint8Array[]): boolean {
  return arity < 0 ? args.length >= -arity : args.length === arity;
}

/** Looks up the command that the arguments name, or its subcommand if they name one. */
export function findCommand(table: CommandLookup, args: readonly Uint8Array[]): Command | undefined {
  const named = table.find(args[0]!);
  return named?.subcommands === undefined || args.length < 2 ? named : findSubcommand(named, args[1]!);
}

/** Returns a handler that replies at once. */
export function replying(replyOf: (call: Call) => RespValue): Handler {
  return (call) => call.reply(replyOf(call));
}

/** The handlers of a command family, by full name. */
export type HandlerTable = Readonly<Record<string, Handler>>;

/** An update that is split by slot makes separate reads, and derives its writes from them. */
const optionsOfUpdate = variantWith({ needsReplica: true });

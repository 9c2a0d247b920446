/**
 * Command: one entry of the table, as data, and a call of it.
 *
 * What a command is (its name, arity, keys, arguments, what it costs) is written once, in `table-*.ts`.
 * Looking it up, checking it, keeping pipelines in order, COMMAND, COMMAND DOCS and docs/reference/commands.md are
 * all made from that. What it does is a handler, found by the same name in `src/commands/handlers.ts`.
 */

import type { ByteString } from '../../base/bytes.ts';
import { byteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { KeysApi, NodeApi, RequestOptions } from '../../node/api/api.ts';
import type { RespValue } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import type { UserBook } from '../acl/user-registry.ts';
import type { Statistics } from '../monitoring/statistics.ts';
import type { WaitingClients } from './blocked-clients.ts';
import { replyOfError } from './error-replies.ts';
import type { Published } from './outbox.ts';
import type { Footprint, KeyMode } from './pipeline-order.ts';
import type { ScriptsContext } from './scripts-context.ts';
import type { ServerFacts } from './server-context.ts';
import type { Session } from './session.ts';

/** Where the keys stand among the arguments (the name is argument 0), as COMMAND INFO tells it. */
export interface KeySpec {
  readonly first: number;
  /** Negative counts from the end. */
  readonly last: number;
  readonly step: number;
  /** The argument that says how many keys follow it. `first`, `last` and `step` are 0 then, or those of one key before it. */
  readonly countAt?: number;
  /** Words that another key may follow: of GEORADIUS, STORE. The last of them counts. */
  readonly after?: { readonly words: readonly string[]; readonly from: number };
  /** Only the first can be told by a rule: the others come of what it holds, or stand anywhere (SORT). */
  readonly isVague?: true;
  /** A word behind which the first half of the arguments are keys: of XREAD, STREAMS. */
  readonly halfAfter?: { readonly word: string; readonly from: number };
  /** What happens to them: flags of COMMAND INFO, such as `RW access update`; several, apart by `; `, where keys are used in different ways. */
  readonly flags: string;
}

/** An entry of the table. */
export interface CommandSpec {
  /** Lower case; of a subcommand only its own name. */
  readonly name: string;
  /** Number of arguments, the name included; negative: at least so many. */
  readonly arity: number;
  /** Flags of COMMAND INFO, in Redis' words, apart by spaces. */
  readonly flags: string;
  /**
   * Tips of COMMAND INFO, in Redis' words, apart by spaces: by them clients of a cluster choose whom to ask. Redis
   * sends what concerns all keys to all shards; here any node answers for all, so that tip is left out.
   */
  readonly tips?: string;
  readonly keys?: KeySpec;
  /** Its arguments are channels that it publishes to (the first alone) or listens to, or patterns of these. */
  readonly channels?: 'publish' | 'subscribe' | 'pattern';
  /** ACL categories without `@`, apart by spaces. */
  readonly categories: string;
  readonly group: string;
  readonly since: string;
  readonly summary: string;
  readonly complexity: string;
  /** The arguments in the notation of `syntax.ts`. */
  readonly syntax: string;
  /**
   * How it goes with others of one connection: see `pipeline-order.ts`. `plain-write`: a `write` with the least
   * number of arguments, an `update` with more. `after-writes`: when all that was to be changed before it is. Left out
   * for a container.
   */
  readonly order?: KeyMode | 'plain-write' | 'after-writes' | 'free' | 'barrier';
  /** How it differs from Redis, for docs/reference/commands.md. */
  readonly differs?: string;
  /** Why it can do nothing here: all that it is answered, and its entry in docs/reference/commands.md. */
  readonly refusal?: string;
  readonly subcommands?: readonly CommandSpec[];
}

/** The table as handlers see it; `command-lookup.ts` has it. */
export interface CommandLookup {
  /** Top-level commands. */
  readonly commands: readonly Command[];
  /** Commands and subcommands together, by their `index`. */
  readonly all: readonly Command[];
  /** The command of that name in any case, or undefined. */
  find(name: Uint8Array): Command | undefined;
  /** The command of `get` or `client|list` in any case, or undefined. */
  findFull(fullName: string): Command | undefined;
}

/** Who asked, and where from. */
export interface Asker {
  readonly user: ByteString;
  readonly from: string;
}

/** Is told who did what; `src/commands/acl/audit.ts` is the one there is. */
export interface AuditLog {
  /** Commands that use keys are told of, too. */
  readonly isOfKeys: boolean;
  /** A command was answered. @param args its name first */
  note(asker: Asker, command: Command, args: readonly Uint8Array[], reply: RespValue | undefined): void;
  /** @param outcome `done`, or the code of an error */
  tell(asker: Asker, action: string, detail: string, outcome: string): void;
}

/** What every call can reach. */
export interface CommandContext {
  readonly node: NodeApi;
  readonly facts: ServerFacts;
  readonly table: CommandLookup;
  readonly statistics: Statistics;
  readonly scripts: ScriptsContext;
  readonly users: UserBook;
  /** Left out in a program: it was told of who asked for that. */
  readonly audit?: AuditLog;
  /** In a program: takes what scripts publish, until what was written is acknowledged. */
  readonly outbox?: Published[];
}

/** Answers a call by `call.reply`, once, now or later. May throw a `CommandError` before it does. */
export type Handler = (call: Call) => void;

/**
 * Answers a command of one key at once, if it needs nobody else: no call, no lane. Undefined leaves it to
 * the command's handler. The next write may change the bytes of the reply.
 */
export type InstantHandler = (
  context: CommandContext,
  session: Session,
  options: RequestOptions,
  key: ByteString,
  args: readonly Uint8Array[],
) => RespValue | undefined;

/** A command of the table made ready to run. */
export interface Command {
  readonly spec: CommandSpec;
  /** `get`, `client|list`. */
  readonly fullName: string;
  /** Number of the command in `Statistics`. */
  readonly index: number;
  /** Missing for a container that does nothing by itself. */
  readonly handler: Handler | undefined;
  /** Tried first where nothing of the connection is under way. */
  readonly instant: InstantHandler | undefined;
  readonly subcommands: ReadonlyMap<string, Command> | undefined;
  readonly flags: ReadonlySet<string>;
  readonly mode: KeyMode;
  /** With more arguments than this it is an `update`, whatever `mode` says. */
  readonly plainArguments: number;
  readonly barrier: boolean;
  /** It waits for the writes before it: who is told by it must find them. */
  readonly afterWrites: boolean;
  /** Runs before the password was shown. */
  readonly beforeAuth: boolean;
  /** It changes which database its connection uses: what follows waits for it. */
  readonly selects: boolean;
  /** One of its arguments names the database of its second key. */
  readonly namesDatabase: boolean;
  /** It asks for data, so that a policy may be said for it. */
  readonly takesPolicy: boolean;
}

/** What the reply is given to; `undefined`: nothing is to be sent (CLIENT REPLY OFF). */
export type Complete = (reply: RespValue | undefined) => void;

/** Who runs calls, and hears of their replies. */
export interface CallRunner {
  readonly context: CommandContext;
  /** The keys that calls work on. */
  readonly data: KeysApi;
  run(call: Call): void;
  /** Where calls wait for a key to get something; left out where nobody may wait, as in a transaction. */
  readonly waiting?: WaitingClients;
  /** See `Call.takeAlike`. */
  takeAlike?(call: Call): readonly Call[];
  finish(call: Call, reply: RespValue | undefined): void;
}

/** See `Call.barrier`. */
const concurrentKeysMax = 128;

/** One run of one command. */
export class Call implements Footprint {
  readonly #runner: CallRunner;
  readonly session: Session;
  readonly command: Command;
  readonly args: readonly Uint8Array[];
  readonly keys: readonly ByteString[];
  readonly mode: KeyMode;
  /** How its requests are made, where it was said for this command alone. */
  readonly #override: RequestOptions | undefined;
  /** Takes the reply. Replaced when the call starts, if its connection has subscriptions (`message-order.ts`). */
  complete: Complete;
  /** Monotonic time in milliseconds when it began to run; 0 for one that is not timed. */
  startedAt = 0;
  /** The same for the slow log, of one that is not timed and was not answered at once. */
  waitingSince = 0;
  /** The client asked for no reply to it. */
  muted = false;
  /** The reply was given. */
  replied = false;

  constructor(
    runner: CallRunner,
    session: Session,
    command: Command,
    args: readonly Uint8Array[],
    keys: readonly ByteString[],
    override: RequestOptions | undefined,
    complete: Complete,
  ) {
    this.#runner = runner;
    this.session = session;
    this.command = command;
    this.args = args;
    this.keys = keys;
    // A blind write of several keys may run as a program, which later writes must not overtake.
    const isUpdate = args.length > command.plainArguments || (command.mode === 'write' && keys.length > 1);
    this.mode = isUpdate ? 'update' : command.mode;
    this.#override = override;
    this.complete = complete;
  }

  get context(): CommandContext {
    return this.#runner.context;
  }

  /**
   * What may have keys and names none may use any. A command of many keys of one slot runs alone too: a pipeline of such programs
   * would queue more work at their coordinator than it can do before their deadlines.
   */
  get barrier(): boolean {
    const { keys } = this;
    const { barrier, spec } = this.command;
    if (keys.length > concurrentKeysMax && slotOf(keys[0]!) === slotOf(keys.at(-1)!)) return true;
    return barrier || (keys.length === 0 && spec.keys?.countAt !== undefined);
  }

  get afterWrites(): boolean {
    return this.command.afterWrites;
  }

  /**
   * A node stamps a blind write to a key it holds itself within the call, so two of them keep their
   * order. A strict policy asks the others first, and another node may be reached by two ways.
   */
  get overlaps(): boolean {
    if (this.mode !== 'write') return false;
    const { node } = this.context;
    const { policy } = this.requestOptions;
    for (const key of this.keys) {
      if ((policy ?? node.policyOf(key)).strict || !node.table.isReplica(slotOf(key), node.id)) return false;
    }
    return true;
  }

  /** A policy was said for this command alone. */
  get isOverridden(): boolean {
    return this.#override !== undefined;
  }

  /** How its requests are made: as was said for this command (`DURE.WITH`), else for its connection. */
  get requestOptions(): RequestOptions {
    return this.#override ?? this.session.requestOptions;
  }

  get node(): NodeApi {
    return this.context.node;
  }

  /** It is one of a transaction or script, and works on the keys of its slot: there is no node to ask. */
  get isInProgram(): boolean {
    return this.context.outbox !== undefined;
  }

  /** The keys as this call sees them: those of the cluster, or those of a transaction. */
  get data(): KeysApi {
    return this.#runner.data;
  }

  /** See `CallRunner.waiting`. */
  get waiting(): WaitingClients | undefined {
    return this.#runner.waiting;
  }

  /** The first key. Only for a command that has one. */
  get key(): ByteString {
    return this.keys[0]!;
  }

  /** An argument as a byte string; the name is argument 0. */
  text(index: number): ByteString {
    return byteString(this.args[index]!);
  }

  start(): void {
    this.#runner.run(this);
  }

  /**
   * Calls of the same command that wait next in the pipeline, and are now to be answered together with this one: so that
   * what asks other nodes asks them once.
   */
  takeAlike(): readonly Call[] {
    return this.#runner.takeAlike?.(this) ?? [];
  }

  /** Gives the reply: exactly once. */
  reply(value: RespValue): void {
    this.#runner.finish(this, value);
  }

  /** Completes without a reply (CLIENT REPLY OFF and SKIP). */
  silent(): void {
    this.#runner.finish(this, undefined);
  }

  /** Gives what the node reported as an error reply. */
  fail(error: CodedError): void {
    this.#runner.finish(this, replyOfError(error));
  }
}

/** The subcommand named by an argument, in any case, or undefined. */
export function findSubcommand(command: Command, name: Uint8Array): Command | undefined {
  return command.subcommands?.get(byteString(name).toLowerCase());
}

/** A family's handlers, by full name. */
export type HandlerTable = Readonly<Record<string, Handler>>;

/**
 * The transaction functions that a node is configured with (`NodeOptions.updates`). They execute command
 * handlers on a view of the keys: a single read-modify-write, pipelined commands, MULTI/EXEC or a script.
 */

import { type ByteString, equalBytes } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { isSteps, runToEnd, STEP_ITEMS, type Steps, type Stepwise, thenInSteps } from '../base/steps.ts';
import type { KeysView, PreparedTransaction, TransactionFunction, UpdateReply } from '../node/api/api.ts';
import type { UpdateFamily } from '../node/api/status.ts';
import type { Random } from '../ports/random.ts';
import type { ScriptEngine } from '../ports/scripts.ts';
import type { RespValue } from '../resp/value.ts';
import { databasePrefix, NO_DATABASES } from '../ring/databases.ts';
import { isSameChange } from '../rows/causal-context.ts';
import { Account, OWNER } from '../users/account.ts';
import { Permissions } from '../users/permissions.ts';
import { isPermittedInScript, permissionErrorInScript } from './acl/authorization.ts';
import { DenialLog } from './acl/denial-log.ts';
import { isWord } from './arguments.ts';
import { isAwaited } from './blocking/awaited-keys.ts';
import { prepareWait, WAIT_TRANSACTION } from './blocking/leader-wait.ts';
import { errorReply } from './error-replies.ts';
import { encodeOutboxMessage, type OutboxMessage } from './execution/outbox.ts';
import { HANDLERS } from './handlers.ts';
import { HYPERLOGLOG, HYPERLOGLOG_TRANSACTION } from './hyperloglog/commands.ts';
import { FILL, FILL_TRANSACTION } from './keys/fill.ts';
import { STORE_LIST, STORE_LIST_TRANSACTION } from './keys/sort.ts';
import { LOAD, LOAD_TRANSACTION } from './load/transaction.ts';
import { COMMANDS } from './metadata.ts';
import { Statistics } from './monitoring/statistics.ts';
import { executeStepOnce, recordOfStep } from './once/exec-steps.ts';
import { type IdempotencyRecord, keysOfRecord } from './once/idempotency-records.ts';
import {
  CLAIM,
  CLAIM_TRANSACTION,
  CONDITIONAL_ONCE_TRANSACTION,
  conditionalOnceTransaction,
} from './once/transactions.ts';
import type { CallerPermissions } from './scripting/caller.ts';
import {
  decodeScript,
  encodeScriptResult,
  SCRIPT_TRANSACTION,
  type ScriptResult,
} from './scripting/codec.ts';
import { LibraryRegistry } from './scripting/libraries.ts';
import { Listings } from './scripting/listings.ts';
import { runScript } from './scripting/runner.ts';
import type { ScriptsContext } from './scripting/scripts-context.ts';
import { needsServer } from './scripting/server-commands.ts';
import { Session } from './session/session.ts';
import { FILL_STRING, FILL_STRING_TRANSACTION } from './strings/long-strings.ts';
import { type Command, type CommandContext, findCommand, matchesArity } from './table/command.ts';
import { CommandTable } from './table/command-lookup.ts';
import { storedKeysOf } from './table/key-specs.ts';
import {
  decodePlainCommand,
  decodeSelect,
  decodeTransaction,
  EXEC_TRANSACTION,
  isWatched,
  PIPELINE_TRANSACTION,
  type PlainCommand,
  packReplies,
  ReplyList,
  type SlotTransaction,
  soleCommandAt,
  type WatchedKey,
} from './transactions/codec.ts';
import {
  CONDITIONAL_TRANSACTION,
  type CommandRunner,
  conditionalTransaction,
} from './transactions/conditional.ts';
import { FixedInputs } from './transactions/fixed-inputs.ts';
import {
  type ExecutionContext,
  NO_LINK,
  perform,
  replyOfFailed,
  TransactionContext,
} from './transactions/perform.ts';
import { TransactionKeys } from './transactions/transaction-keys.ts';
import { accessesAllKeys, databasesOf, performOnAllKeys } from './transactions/whole-database-steps.ts';

/** The transaction functions that individual commands use, also inside MULTI/EXEC or a script. */
const commandTransactions: ReadonlyMap<string, TransactionFunction> = new Map([
  [FILL_TRANSACTION, FILL],
  [FILL_STRING_TRANSACTION, FILL_STRING],
  [HYPERLOGLOG_TRANSACTION, HYPERLOGLOG],
  [STORE_LIST_TRANSACTION, STORE_LIST],
]);

const table = new CommandTable(COMMANDS, HANDLERS, new Map());

/** A transaction reports only its lookups, and only once it is complete. */
const unreportedStatistics = new Statistics(table.all.length);

function contextOf(scripts: ScriptsContext): TransactionContext {
  return new TransactionContext(table, unreportedStatistics, scripts);
}

/** Returns a placeholder for the connection of a restricted user, so that ACL LOG can name it. */
function sessionOf(permissions: CallerPermissions, database: number): Session {
  const { client } = permissions;
  const { id, address, localAddress, createdAt } = client;
  const session = new Session({ id, address, localAddress, createdAt, authenticated: true }, NO_LINK);
  session.name = client.name;
  session.account = accountOf(permissions);
  session.database = database;
  return session;
}

function commandOf(args: readonly Uint8Array[]): Command {
  const command = findCommand(table, args);
  const isOnData = command !== undefined && (command.spec.keys !== undefined || accessesAllKeys(command));
  if (isOnData && command.handler !== undefined && matchesArity(command, args)) return command;
  const message = 'this node does not know a command of the transaction; nothing was written';
  throw new CodedError('unsupported', 'fail', message);
}

/** Caches the last decoded account, because consecutive scripts usually come from one user. */
let cachedAccount: { readonly permissions: Uint8Array; readonly account: Account } | undefined;

/** Returns the account for the permissions that the requesting node sent. */
function accountOf(caller: CallerPermissions | undefined): Account {
  if (caller === undefined) return OWNER;
  const permissions = caller.rules;
  if (cachedAccount === undefined || !equalBytes(cachedAccount.permissions, permissions)) {
    cachedAccount = {
      permissions: permissions.slice(),
      account: Account.of(Permissions.decode(permissions, table)),
    };
  }
  return cachedAccount.account;
}

const errorNoServer = errorReply(
  'ERR this command is not available to scripts on a node that serves no clients',
);

/** Creates a node's `ScriptsContext`. Commands that scripts call run through the regular handlers. */
export function scriptsContext(engine: ScriptEngine<RespValue>, random: Random): ScriptsContext {
  const scripts: ScriptsContext = {
    engine,
    libraries: new LibraryRegistry(engine),
    denials: new DenialLog(),
    seed: () => random.u32(),
    run(data, run, isLong) {
      const account = accountOf(run.permissions);
      const execution: ExecutionContext = {
        context,
        data,
        database: run.database,
        protocol: 2,
        account,
        isScript: true,
        longReplies: isLong && engine.long !== undefined ? 'unchanged' : undefined,
      };
      const session = (): Session => {
        const own = sessionOf(run.permissions!, run.database);
        own.lastCommand = run.name === '' ? 'eval' : 'fcall';
        return own;
      };
      return runScript(engine, table, run, isLong, {
        mayCrossSlots: data.mayCrossSlots,
        perform: (command, args, keys, database) =>
          perform(inDatabase(execution, database), command, args, keys),
        performKeyless(command, args, handler, database) {
          if (!needsServer(command))
            return perform(inDatabase(execution, database), command, args, [], handler);
          if (scripts.server === undefined) return errorNoServer;
          const { node, server, statistics, users, masters } = scripts.server;
          const own = { node, server, statistics, users, masters, table, scripts, outbox: [] };
          return perform({ ...execution, database, context: own }, command, args, [], handler);
        },
        list({ fullName }, args, database) {
          try {
            return new Listings(data.keyspace!, database, account).reply(fullName, args);
          } catch (error) {
            return replyOfFailed(data, error);
          }
        },
        permissionErrorOf: (args) => permissionErrorInScript(context, account, args, data.wall(), session),
        permits: (command, args) => isPermittedInScript(table, account, command, args),
      });
    },
  };
  // Scripts cannot call scripts.
  const context = contextOf(scripts);
  return scripts;
}

function isUnchanged(view: KeysView, { key, context: seen, exists, flushMark }: WatchedKey): boolean {
  const now = view.versions(key, true);
  if (flushMark !== undefined && view.isFlushedSince(key, flushMark)) return false;
  return now.versions.length > 0 === exists && isSameChange(now.context, seen);
}

/** Collects all event classes; the node that publishes the events filters them. */
const allEventClasses = 0xffff;

function commandRunner(scripts: ScriptsContext): CommandRunner {
  const context = contextOf(scripts);
  const { outbox } = context;
  return (view, args) => {
    outbox.length = 0;
    const data = new TransactionKeys(
      view,
      commandTransactions,
      allEventClasses,
      outbox,
      new FixedInputs(scripts),
    );
    const execution = {
      context,
      data,
      database: 0,
      protocol: 3,
      account: OWNER,
      longReplies: undefined,
    } as const;
    const reply = runToEnd(perform(execution, commandOf(args), args));
    return {
      reply,
      events: outbox.flatMap(({ channel, message }) => [message, channel]),
      error: data.commandError,
    };
  };
}

/** The replies of a transaction, or of a forwarded command, must fit in one peer frame. */
const repliesBytesMax = 32 * 1024 * 1024;

/** Returns true if a command has exactly one key, such as INCR or a DEL of one key. Its transaction is then routed by that key. */
function hasOneKey({ spec: { keys }, namesDatabase }: Command, args: readonly Uint8Array[]): boolean {
  if (keys === undefined) return false;
  const { first, last, countAt, after, halfAfter, isIncomplete } = keys;
  return (
    first > 0 &&
    first === (last === -1 ? args.length - 1 : last) &&
    !namesDatabase &&
    (countAt ?? after ?? halfAfter ?? isIncomplete) === undefined
  );
}

/** The common transaction, such as one INCR or HSET. It has no scripts, events or messages. */
class SingleKeyCommand implements PreparedTransaction {
  readonly keys: readonly ByteString[];
  readonly #context: CommandContext;
  readonly #command: Command;
  readonly #plain: PlainCommand;
  readonly #inputs: FixedInputs;

  constructor(context: CommandContext, command: Command, plain: PlainCommand, key: ByteString) {
    this.keys = [key];
    this.#context = context;
    this.#command = command;
    this.#plain = plain;
    this.#inputs = new FixedInputs(context.scripts);
  }

  run(view: KeysView): Stepwise<UpdateReply> {
    const context = this.#context;
    const { database, protocol, args } = this.#plain;
    const data = new TransactionKeys(view, commandTransactions, 0, context.outbox!, this.#inputs);
    const execution = {
      context,
      data,
      database,
      protocol,
      account: OWNER,
      session: undefined,
      longReplies: 'unchanged',
    } as const;
    const reply = perform(execution, this.#command, args, this.keys);
    if (isSteps(reply)) return this.#packedAfter(reply, data);
    data.reportLookups(context.scripts.server?.statistics);
    return packReplies([reply], repliesBytesMax);
  }

  *#packedAfter(steps: Steps<RespValue>, data: TransactionKeys): Steps<UpdateReply> {
    const replies = new ReplyList(repliesBytesMax);
    replies.add(yield* steps);
    data.reportLookups(this.#context.scripts.server?.statistics);
    return replies.end();
  }
}

/** One command of a `CommandSequence`. */
interface Step {
  readonly command: Command;
  readonly args: readonly Uint8Array[];
  readonly keys: readonly ByteString[];
  readonly record: IdempotencyRecord | undefined;
  readonly database: number;
}

function stepsOf(transaction: SlotTransaction): readonly Step[] {
  const steps: Step[] = [];
  let { database } = transaction;
  for (const sent of transaction.commands) {
    const selected = decodeSelect(sent);
    if (selected !== undefined) {
      database = selected;
      continue;
    }
    const record = recordOfStep(sent);
    const args = record === undefined ? sent : sent.slice(2);
    const command = commandOf(args);
    steps.push({ command, args, record, database, keys: storedKeysOf(command, args, database) });
  }
  return steps;
}

/** Pipelined commands, or those of MULTI/EXEC. */
class CommandSequence implements PreparedTransaction {
  readonly keys: readonly ByteString[];
  readonly databases: ReadonlySet<number> = NO_DATABASES;
  readonly #scripts: ScriptsContext;
  readonly #transactions: ReadonlyMap<string, TransactionFunction>;
  readonly #decoded: SlotTransaction;
  readonly #steps: readonly Step[];
  readonly #inputs: FixedInputs;

  constructor(
    scripts: ScriptsContext,
    transactions: ReadonlyMap<string, TransactionFunction>,
    decoded: SlotTransaction,
  ) {
    this.#scripts = scripts;
    this.#transactions = transactions;
    this.#decoded = decoded;
    this.#inputs = new FixedInputs(scripts, decoded.seed);
    this.#steps = stepsOf(decoded);
    this.keys = keysOfAll(decoded.watched, this.#steps);
    for (const { command, database } of this.#steps)
      if (command.spec.keys === undefined)
        this.databases = new Set([...this.databases, ...databasesOf(command, database)]);
  }

  get isBlind(): boolean {
    const { watched, eventClasses } = this.#decoded;
    const isPlainWrite = ({ command, args, record }: Step): boolean =>
      command.mode === 'write' &&
      command.spec.family === 'string' &&
      args.length <= command.plainArguments &&
      record === undefined;
    return watched.length === 0 && eventClasses === 0 && this.#steps.every(isPlainWrite);
  }

  get declaresAllKeys(): boolean {
    return !this.hasScript;
  }

  get hasScript(): boolean {
    return this.#steps.some(({ command }) => command.spec.family === 'scripting');
  }

  *run(view: KeysView): Steps<UpdateReply> {
    const { database, watched, protocol = 2, eventClasses, permissions } = this.#decoded;
    const steps = this.#steps;
    if (!watched.every((key) => isUnchanged(view, key))) return null;
    const context = contextOf(this.#scripts);
    const { outbox } = context;
    const data = new TransactionKeys(view, this.#transactions, eventClasses, outbox, this.#inputs);
    const session =
      permissions !== undefined && this.hasScript ? sessionOf(permissions, database) : undefined;
    const execution = {
      context,
      data,
      database,
      protocol,
      account: accountOf(permissions),
      session,
      longReplies: 'unchanged',
    } as const;
    const replies = new ReplyList(repliesBytesMax);
    for (let at = 0; at < steps.length; at++) {
      const step = steps[at]!;
      const reply =
        step.command.spec.keys === undefined
          ? performOnAllKeys(data, execution.account, step.database, step.command, step.args)
          : performStep(view, inDatabase(execution, step.database), step);
      replies.add(isSteps(reply) ? yield* reply : reply);
      // A JSON command may work for milliseconds without a pause of its own.
      if (at % STEP_ITEMS === STEP_ITEMS - 1 || step.command.spec.family === 'json') yield;
    }
    data.reportLookups(this.#scripts.server?.statistics);
    for (const published of outbox) replies.addDecoded(encodeOutboxMessage(published));
    return replies.end();
  }
}

function inDatabase(execution: ExecutionContext, database: number): ExecutionContext {
  return execution.database === database ? execution : { ...execution, database };
}

function performStep(view: KeysView, execution: ExecutionContext, step: Step): Stepwise<RespValue> {
  const { command, args, keys, record } = step;
  if (record === undefined) return perform(execution, command, args, keys);
  return executeStepOnce(view, record, repliesBytesMax, () => perform(execution, command, args, keys));
}

/** Returns the transaction function of single updates, of pipelined commands and of MULTI/EXEC. */
function execTransaction(scripts: ScriptsContext, script: TransactionFunction): TransactionFunction {
  /** For commands that leave its outbox empty. */
  const sharedContext = contextOf(scripts);
  const transactions = new Map([...commandTransactions, [SCRIPT_TRANSACTION, script]]);
  const prepare = (args: readonly Uint8Array[], key: ByteString): PreparedTransaction => {
    const plain = decodePlainCommand(args);
    if (plain !== undefined && recordOfStep(plain.args) === undefined) {
      const command = commandOf(plain.args);
      if (hasOneKey(command, plain.args)) return new SingleKeyCommand(sharedContext, command, plain, key);
    }
    return new CommandSequence(scripts, transactions, decodeTransaction(args));
  };
  return transactionOf(prepare);
}

/** Returns the distinct keys of WATCH, of the commands and of their idempotency records. */
function keysOfAll(watched: readonly WatchedKey[], steps: readonly Step[]): readonly ByteString[] {
  const first = steps[0]?.keys;
  const hasFirstKeys = ({ keys, record }: Step): boolean =>
    record === undefined && (keys === first || (keys.length === 1 && keys[0] === first![0]));
  if (first !== undefined && watched.length === 0 && steps.every(hasFirstKeys)) return first;
  const all: Set<ByteString> = new Set();
  for (const { key } of watched) all.add(key);
  for (const { keys } of steps) for (const key of keys) all.add(key);
  for (const { record } of steps)
    for (const key of record === undefined ? [] : keysOfRecord(record)) all.add(key);
  return [...all];
}

function transactionOf(prepare: NonNullable<TransactionFunction['prepare']>): TransactionFunction {
  return {
    prepare,
    keysOf: (args, key) => prepare(args, key).keys,
    run: (view, args, key) => prepare(args, key).run(view),
  };
}

/**
 * Refuses the transaction of a pipeline, whose origin then runs the commands one by one. The origin keeps awaited keys out of
 * such a transaction, but it knows only the keys that a script declares.
 */
function refuseAwaited({ server }: ScriptsContext, keys: readonly ByteString[]): void {
  if (server !== undefined && keys.some((key) => isAwaited(server.node, key)))
    throw new CodedError(
      'invalid',
      'fail',
      'a client is blocked on a key of the script; nothing was written',
    );
}

/** Returns the transaction function that runs a script. @param checkKeys see `TransactionKeys.checkScriptKeys` */
function scriptTransaction(
  scripts: ScriptsContext,
  checkKeys?: TransactionKeys['checkScriptKeys'],
): TransactionFunction {
  return transactionOf((args) => {
    const run = decodeScript(args);
    const { database, keys, discoveredKey } = run;
    const inputs = new FixedInputs(scripts, run.seed, run.time);
    return {
      keys: discoveredKey === '' ? keys.map((key) => databasePrefix(database) + key) : [discoveredKey],
      hasScript: true,
      run(view): Stepwise<UpdateReply> {
        const events: OutboxMessage[] = [];
        const data = new TransactionKeys(view, commandTransactions, run.eventClasses, events, inputs);
        data.checkScriptKeys = checkKeys;
        const encode = ({ reply, published }: ScriptResult): Uint8Array => {
          data.reportLookups(scripts.server?.statistics);
          return encodeScriptResult({ reply, published: [...events, ...published] });
        };
        const result = scripts.run(data, run, view.isLong);
        return isSteps(result) ? thenInSteps(result, encode) : encode(result);
      },
    };
  });
}

/**
 * Returns the value for `NodeOptions.updates`.
 * @param scripts this node's context, from `scriptsContext`
 */
export function transactionFunctionsOf(scripts: ScriptsContext): ReadonlyMap<string, TransactionFunction> {
  const script = scriptTransaction(scripts);
  const exec = execTransaction(scripts, script);
  const combined = execTransaction(
    scripts,
    scriptTransaction(scripts, (keys) => refuseAwaited(scripts, keys)),
  );
  const pipeline = transactionOf((args, key) =>
    Object.assign(combined.prepare!(args, key), { avoidsForeignCollections: true }),
  );
  const runner = commandRunner(scripts);
  const conditional = conditionalTransaction(runner);
  return new Map<string, TransactionFunction>([
    [EXEC_TRANSACTION, exec],
    [PIPELINE_TRANSACTION, pipeline],
    [WAIT_TRANSACTION, transactionOf(prepareWait(exec))],
    [SCRIPT_TRANSACTION, script],
    [CONDITIONAL_TRANSACTION, conditional],
    [CONDITIONAL_ONCE_TRANSACTION, conditionalOnceTransaction(conditional)],
    // A node of release 0.6.0 sends MGET under this name. The reply null makes it send the command itself.
    ['values', { keysOf: (_, key) => [key], run: () => null }],
    [CLAIM_TRANSACTION, CLAIM],
    [LOAD_TRANSACTION, LOAD],
    ...commandTransactions,
  ]);
}

const families: ReadonlyMap<Command | undefined, UpdateFamily> = new Map([
  ...['incr', 'incrby', 'decr', 'decrby', 'incrbyfloat'].map(
    (name) => [table.findFull(name), 'counter'] as const,
  ),
  [table.findFull('setnx'), 'lock'],
]);
const setCommand = table.findFull('set');

/** See `NodeOptions.familyOf`. */
export function familyOf(operation: string, args: readonly Uint8Array[]): UpdateFamily | undefined {
  if (operation !== EXEC_TRANSACTION) return undefined;
  if (isWatched(args)) return 'watch';
  const at = soleCommandAt(args);
  if (at === undefined) return undefined;
  const command = table.find(args[at]!);
  if (command !== setCommand) return families.get(command);
  return args.some((arg, index) => index > at + 2 && isWord(arg, 'NX')) ? 'lock' : undefined;
}

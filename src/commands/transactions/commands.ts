/**
 * MULTI, EXEC, DISCARD, WATCH and UNWATCH.
 *
 * The dispatcher queues the commands between MULTI and EXEC. EXEC sends them to their leader as one transaction
 * (`src/commands/transaction-functions.ts`), which executes them atomically, and then puts the replies in queue order. A command
 * that applies to all keys runs on its own, after all earlier commands and before all later ones. Commands that access
 * no data run last.
 *
 * Where no transaction can span slots, each slot's commands form one, and a command whose keys span slots runs on its
 * own too. This lets libraries work that wrap every pipeline in MULTI/EXEC. A transaction with WATCH is never split.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { Versions } from '../../node/api/api.ts';
import { flattened } from '../../resp/long-reply.ts';
import { EncodedReply, NULL_ARRAY, OK, type RespValue } from '../../resp/value.ts';
import { databaseOf, databasePrefix } from '../../ring/databases.ts';
import { slotOf, WIDE_SLOT } from '../../ring/slots.ts';
import { permissionErrorInTransaction } from '../acl/authorization.ts';
import { refuse } from '../arguments.ts';
import { crossSlotError, errorReply, replyOfError } from '../error-replies.ts';
import {
  areInOneSlot,
  isTooLarge,
  lacksMajority,
  maySpanSlots,
  mixesDatabases,
  reportSplit,
  withSpan,
} from '../execution/key-groups.ts';
import { gather } from '../execution/node-requests.ts';
import { decodeOutboxMessage, publishAll } from '../execution/outbox.ts';
import { callerPermissionsOf, inlineSources } from '../scripting/commands.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { QueuedCommand, QueuedCommands } from '../session/queued-commands.ts';
import type { CommandSpec } from '../table/command.ts';
import { Call, type CallRunner, type HandlerTable } from '../table/command.ts';
import {
  decodeReplies,
  EXEC_TRANSACTION,
  encodeSelect,
  encodeTransaction,
  type WatchedKey,
} from './codec.ts';
import { isReadOnly, readErrorOf, readOnlyOptions } from './read-only.ts';
import { routingKeyOf } from './send.ts';

const errorNested = errorReply('ERR MULTI calls can not be nested');
const errorWatchInside = errorReply('ERR WATCH inside MULTI is not allowed');
const errorNoExec = errorReply('ERR EXEC without MULTI');
const errorNoDiscard = errorReply('ERR DISCARD without MULTI');
const errorExecAbort = errorReply('EXECABORT Transaction discarded because of previous errors.');
const errorCrossSlot = crossSlotError('a transaction with WATCH');

function multi(call: Call): void {
  if (call.session.queued !== undefined) refuse(errorNested);
  call.session.beginTransaction();
  call.reply(OK);
}

function discard(call: Call): void {
  const { session } = call;
  if (session.queued === undefined) refuse(errorNoDiscard);
  session.endTransaction();
  call.reply(OK);
}

function watch(call: Call): void {
  const { session, keys } = call;
  if (session.queued !== undefined) refuse(errorWatchInside);
  const first = session.watched.keys().next().value ?? call.key;
  const all = [first, ...keys];
  if (!areInOneSlot(all) && !maySpanSlots(call, all)) refuse(errorCrossSlot);
  gather<Versions | undefined>(
    call,
    keys,
    (key, _, done) => call.data.readVersions(key, withoutValue(call.requestOptions), done),
    (seen) => {
      for (const [index, key] of keys.entries()) {
        // A key that is already watched keeps the state recorded by the first WATCH.
        if (session.watched.has(key)) continue;
        const { context, versions } = seen[index]!;
        session.watched.set(key, { key, context, exists: versions.length > 0 });
      }
      call.reply(OK);
    },
  );
}

function unwatch(call: Call): void {
  call.session.watched.clear();
  call.reply(OK);
}

function exec(call: Call): void {
  const { session } = call;
  const { queued } = session;
  if (queued === undefined) refuse(errorNoExec);
  const watched = [...session.watched.values()];
  session.endTransaction();
  if (queued.isAborted) refuse(errorExecAbort);
  session.link.awaitExec?.(queued.list.length);
  new Execution(call, queued, watched).start();
}

/** Where a queued command runs: in the transaction of a slot, on its own, or on this node. */
type Scope = number | 'everywhere' | 'here';

class Execution {
  readonly #call: Call;
  readonly #queued: readonly QueuedCommand[];
  /** The queued commands as sent to leaders, with script sources inlined. */
  #commands: readonly (readonly Uint8Array[])[] = [];
  readonly #watched: readonly WatchedKey[];
  readonly #databaseAfter: number;
  readonly #replies: RespValue[];
  #at = 0;
  /** The keys that count as one slot's, `WIDE_SLOT`. */
  #span: 'none' | 'database-0' | 'all' = 'none';
  /** For each slot, the queue indices of the commands to send next. */
  #bySlot: Map<number, number[]> = new Map();
  /** The queue indices of the commands that access no data. */
  readonly #local: number[] = [];
  /** Some commands have run, so a later failure is reported per command rather than for the whole EXEC. */
  #hasStarted = false;
  /**
   * Trampoline state: a step may complete synchronously, and the loop in `#resume` then continues without
   * recursion.
   */
  #isAdvancing = false;
  #isWaiting = false;

  constructor(call: Call, { list: queued, database }: QueuedCommands, watched: readonly WatchedKey[]) {
    this.#call = call;
    this.#queued = queued;
    this.#databaseAfter = database;
    this.#watched = watched;
    this.#replies = new Array(queued.length).fill(null);
  }

  start(): void {
    const watched = this.#watched.map(({ key }) => key);
    this.#chooseSpan(watched);
    if (watched.length > 0) {
      const slot = this.#slotOf(watched);
      const isOther = (queued: QueuedCommand): boolean => ![slot, 'here'].includes(this.#scopeOf(queued));
      if (slot === undefined || this.#queued.some(isOther)) refuse(errorCrossSlot);
      this.#bySlot.set(slot, []);
    }
    inlineSources(this.#call, this.#queued, (commands) => {
      this.#commands = commands;
      this.#resume();
    });
  }

  #chooseSpan(watched: readonly ByteString[]): void {
    const call = this.#call;
    const keys = [...watched];
    for (const { index, keys: own, database } of this.#queued) {
      for (const key of own) keys.push(key);
      // A script without declared keys may access any of its database.
      if (own.length === 0 && isScript(call.context.table.all[index]!.spec))
        keys.push(databasePrefix(database));
    }
    if (mixesDatabases(call, keys) && maySpanSlots(call, keys)) this.#span = 'all';
    else {
      const spread = keys.filter((key) => databaseOf(key) === 0);
      if (spread.length > 0 && maySpanSlots(call, spread)) this.#span = 'database-0';
    }
  }

  #isSpanned(database: number): boolean {
    return this.#span === 'all' || (this.#span === 'database-0' && database === 0);
  }

  /** Returns the slot of the transaction that can access these keys, if there is one. */
  #slotOf(keys: readonly ByteString[]): number | undefined {
    if (keys.length === 0) return undefined;
    if (this.#span === 'all') return WIDE_SLOT;
    if (mixesDatabases(this.#call, keys)) return undefined;
    if (this.#isSpanned(databaseOf(keys[0]!))) return WIDE_SLOT;
    return areInOneSlot(keys) ? slotOf(keys[0]!) : undefined;
  }

  #scopeOf({ index, keys, database }: QueuedCommand): Scope {
    const { takesPolicy, spec } = this.#call.context.table.all[index]!;
    if (!takesPolicy) return 'here';
    // A script without declared keys may access any.
    if (keys.length === 0 && isScript(spec) && this.#isSpanned(database)) return WIDE_SLOT;
    return this.#slotOf(keys) ?? 'everywhere';
  }

  #resume(): void {
    this.#isWaiting = false;
    if (this.#isAdvancing) return;
    this.#isAdvancing = true;
    while (!this.#isWaiting) {
      this.#isWaiting = true;
      this.#advance();
    }
    this.#isAdvancing = false;
  }

  /** Groups commands by slot up to the next cross-slot command, and starts the next step. */
  #advance(): void {
    for (; this.#at < this.#queued.length; this.#at++) {
      const queued = this.#queued[this.#at]!;
      const refusal = permissionErrorInTransaction(this.#call, queued.args);
      if (refusal !== undefined) {
        this.#replies[this.#at] = refusal;
        continue;
      }
      const scope = this.#scopeOf(queued);
      if (scope === 'here') this.#local.push(this.#at);
      else if (scope !== 'everywhere') {
        const known = this.#bySlot.get(scope);
        if (known === undefined) this.#bySlot.set(scope, [this.#at]);
        else known.push(this.#at);
      } else {
        if (this.#bySlot.size === 0) this.#runStandalone(this.#at++);
        else this.#sendSlots();
        return;
      }
    }
    const at = this.#bySlot.size > 0 ? undefined : this.#local.shift();
    if (this.#bySlot.size > 0) this.#sendSlots();
    else if (at !== undefined) this.#runStandalone(at);
    else this.#end();
  }

  #end(): void {
    const { context, session } = this.#call;
    session.database = this.#databaseAfter;
    for (const [at, { index, args }] of this.#queued.entries()) {
      context.audit?.logCommand(session.requester, context.table.all[index]!, args, this.#replies[at]);
    }
    const isLong = this.#replies.some((reply) => reply instanceof EncodedReply);
    this.#call.reply(isLong ? flattened(this.#replies) : this.#replies);
  }

  #sendSlots(): void {
    const parts = [...this.#bySlot.values()];
    this.#bySlot = new Map();
    const isOnlyPart = parts.length === 1 && !this.#hasStarted && this.#at === this.#queued.length;
    const watched = this.#watched.map(({ key }) => ({ keys: [key] }));
    const keys = parts.map((part) =>
      routingKeyOf(this.#call, [...watched, ...part.map((at) => this.#queued[at]!)]),
    );
    let failure: CodedError | undefined;
    // `gather` bounds the requests in flight, and each one's deadline starts when it is sent. A failed slot does
    // not stop the others.
    gather<boolean>(
      this.#call,
      keys,
      (key, index, done) =>
        this.#send(key, parts[index]!, (error, isUnchanged) => {
          failure ??= error;
          done(undefined, isUnchanged);
        }),
      (areUnchanged) => {
        if (areUnchanged.includes(false)) this.#call.reply(NULL_ARRAY);
        else if (failure !== undefined && this.#maySplit(parts[0]!, failure)) this.#split(parts[0]!, failure);
        else if (failure !== undefined && isOnlyPart) this.#call.fail(failure);
        else {
          this.#hasStarted = true;
          this.#resume();
        }
      },
    );
  }

  #maySplit(part: readonly number[], failure: CodedError): boolean {
    if (this.#span === 'none' || this.#watched.length > 0) return false;
    const keys = part.flatMap((at) => this.#queued[at]!.keys);
    const isInOneSlot = areInOneSlot(keys) && part.every((at) => this.#queued[at]!.keys.length > 0);
    return !isInOneSlot && (lacksMajority(this.#call, keys, failure) || isTooLarge(failure));
  }

  /** Goes on slot by slot, from the first command of the part that failed. */
  #split(part: readonly number[], failure: CodedError): void {
    const from = part[0]!;
    const keys = part.flatMap((at) => this.#queued[at]!.keys);
    reportSplit(this.#call, keys, failure);
    while ((this.#local.at(-1) ?? -1) > from) this.#local.pop();
    this.#span = 'none';
    this.#at = from;
    this.#resume();
  }

  /** Sends the commands of one transaction to their leader. */
  #send(
    key: ByteString,
    part: readonly number[],
    done: (error: CodedError | undefined, isUnchanged: boolean) => void,
  ): void {
    const { context, data, requestOptions, session } = this.#call;
    const database = this.#queued[part[0] ?? -1]?.database ?? session.database;
    const commands = this.#commandsOf(part, database);
    for (const at of part) context.statistics.countCall(this.#queued[at]!.index);
    const { protocol } = session;
    const { eventClasses } = data;
    const hasScript = part.some(
      (at) => context.table.all[this.#queued[at]!.index]!.spec.group === 'scripting',
    );
    const seed = hasScript ? this.#call.seed() : undefined;
    const permissions = callerPermissionsOf(session);
    const watched = this.#watched;
    const args = encodeTransaction({
      database,
      watched,
      protocol,
      eventClasses,
      permissions,
      seed,
      commands,
    });
    const isRead = (at: number): boolean =>
      isReadOnly(context.table.all[this.#queued[at]!.index]!, this.#commands[at]!);
    const all = [{ keys: this.#watched.map(({ key }) => key) }, ...part.map((at) => this.#queued[at]!)];
    const own = part.every(isRead) ? readOnlyOptions(requestOptions) : requestOptions;
    const options = this.#span === 'none' ? own : withSpan(own, all);
    data.update(key, EXEC_TRANSACTION, args, options, (error, reply, progress) => {
      if (progress !== undefined) session.recordWrite(progress);
      if (error !== undefined) {
        for (const at of part) this.#replies[at] = replyOfError(isRead(at) ? readErrorOf(error) : error);
        done(error, true);
        return;
      }
      try {
        const replies = reply === null ? [] : decodeReplies(reply);
        for (const [index, at] of part.entries()) this.#replies[at] = replies[index] ?? null;
        const published = replies.slice(part.length).map(decodeOutboxMessage);
        publishAll(this.#call.node, published, () => done(undefined, reply !== null));
      } catch (thrown) {
        this.#call.abort(thrown);
      }
    });
  }

  /** Returns the commands of a transaction that begins in a database, with a SELECT wherever that changes. */
  #commandsOf(part: readonly number[], first: number): readonly (readonly Uint8Array[])[] {
    const commands: (readonly Uint8Array[])[] = [];
    let current = first;
    for (const at of part) {
      const { database } = this.#queued[at]!;
      if (database !== current) commands.push(encodeSelect(database));
      current = database;
      commands.push(this.#commands[at]!);
    }
    return commands;
  }

  /** Executes one command on its own, outside any slot's transaction. */
  #runStandalone(at: number): void {
    const { context, data, session, requestOptions } = this.#call;
    const { index, args, keys, database } = this.#queued[at]!;
    session.database = database;
    const command = context.table.all[index]!;
    this.#hasStarted = true;
    context.statistics.countCall(index);
    const finish = (call: Call, reply: RespValue | undefined): void => {
      call.replied = true;
      this.#replies[at] = reply ?? null;
      this.#resume();
    };
    const runner: CallRunner = { context, data, finish, longReplies: 'unchanged', run: () => {} };
    const call = new Call(runner, session, command, args, keys, requestOptions, () => {});
    call.runHandler(command.handler!);
  }
}

function isScript({ group, keys }: CommandSpec): boolean {
  return group === 'scripting' && keys !== undefined;
}

export const TRANSACTIONS_HANDLERS: HandlerTable = { multi, exec, discard, watch, unwatch };

/** Commands that run immediately between MULTI and EXEC instead of being queued. */
export const NOT_QUEUED: ReadonlySet<string> = new Set([
  'multi',
  'exec',
  'discard',
  'watch',
  'reset',
  'quit',
]);

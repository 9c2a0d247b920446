/**
 * Runs the commands of an EXEC, and puts their replies in queue order.
 *
 * The commands that access data go to their leader as one transaction (`src/commands/transaction-functions.ts`), unless
 * `division.ts` divides them. The others run last, on this node. A short transaction that only reads keys of one group waits for a
 * read barrier instead, like a single read (`src/commands/execution/barrier-reads.ts`), unless it overlaps with other commands of its
 * pipeline (`overlap.ts`).
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { flattened } from '../../resp/long-reply.ts';
import { EncodedReply, NULL_ARRAY, type RespValue } from '../../resp/value.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { permissionErrorInTransaction } from '../acl/authorization.ts';
import { replyOfError } from '../error-replies.ts';
import { joinBarrierOfAll, repliesBehindBarrier } from '../execution/barrier-reads.ts';
import { gather, publishInTurn } from '../execution/node-requests.ts';
import { decodeOutboxMessage } from '../execution/outbox.ts';
import {
  areInOneSlot,
  isTooLarge,
  lacksMajority,
  reportSplit,
  withSpan,
} from '../execution/transaction-scope.ts';
import { callerPermissionsOf, inlineSources } from '../scripting/commands.ts';
import { GROUP_NONE } from '../session/order-rules.ts';
import type { QueuedCommand, QueuedCommands } from '../session/queued-commands.ts';
import { Call, type CallRunner } from '../table/command.ts';
import {
  decodeReplies,
  EXEC_TRANSACTION,
  encodeSelect,
  encodeTransaction,
  type WatchedKey,
} from './codec.ts';
import { Division, type Part, type Step } from './division.ts';
import { isReadOnly, readErrorOf, readOnlyOptions } from './read-only.ts';
import { routingKeyOf } from './send.ts';
import { forgetCounts, withWholeDatabases } from './whole-database.ts';
import { accessesAllKeys } from './whole-database-steps.ts';

/** The most commands of a transaction that waits for a read barrier. They all run without a pause. */
const barrierReadsMax = 32;

export class Execution {
  readonly #call: Call;
  readonly #queued: readonly QueuedCommand[];
  /** The queued commands as sent to leaders, with script sources inlined. */
  #commands: readonly (readonly Uint8Array[])[] = [];
  readonly #watched: readonly WatchedKey[];
  /** True if later commands of the connection may start before this one ends (`overlap.ts`). */
  readonly #overlaps: boolean;
  readonly #databaseAfter: number;
  readonly #replies: RespValue[];
  readonly #division: Division;
  /** The positions of the commands that access no data. */
  readonly #local: number[] = [];
  #steps: readonly Step[];
  /** The number of steps that have begun. */
  #begun = 0;
  /** A step may complete synchronously. The loop in `#resume` then continues without recursion. */
  #isAdvancing = false;
  #isWaiting = false;

  /** @throws CommandError if the transaction is refused */
  constructor(call: Call, { list: queued, database }: QueuedCommands, watched: readonly WatchedKey[]) {
    this.#call = call;
    this.#queued = queued;
    this.#overlaps = call.group !== GROUP_NONE;
    this.#databaseAfter = database;
    this.#watched = watched;
    this.#replies = new Array(queued.length).fill(null);
    const onData: number[] = [];
    for (let at = 0; at < queued.length; at++) {
      const { index, args } = queued[at]!;
      const command = call.context.table.all[index]!;
      const refusal = permissionErrorInTransaction(call, args);
      const accessesData =
        command.takesPolicy && (command.spec.keys !== undefined || accessesAllKeys(command));
      if (refusal !== undefined) this.#replies[at] = refusal;
      else if (accessesData) onData.push(at);
      else this.#local.push(at);
    }
    const watchedKeys = watched.map(({ key }) => key);
    this.#division = new Division(call, queued, watchedKeys, onData);
    this.#steps = [...this.#division.steps(), ...this.#local];
    call.publishes = this.#local.length > 0;
  }

  start(): void {
    inlineSources(this.#call, this.#queued, (commands) => {
      this.#commands = commands;
      this.#resume();
    });
  }

  #resume(): void {
    this.#isWaiting = false;
    if (this.#isAdvancing) return;
    this.#isAdvancing = true;
    while (!this.#isWaiting) {
      this.#isWaiting = true;
      const step = this.#steps[this.#begun++];
      if (step === undefined) this.#end();
      else if (typeof step === 'number') this.#runStandalone(step);
      else if (step.length > 1 || !this.#readBehindBarrier(step[0]!)) this.#sendParts(step);
    }
    this.#isAdvancing = false;
  }

  #end(): void {
    const { context, session } = this.#call;
    if (!this.#overlaps) session.database = this.#databaseAfter;
    if (context.audit !== undefined)
      for (const [at, { index, args }] of this.#queued.entries())
        context.audit.logCommand(session.requester, context.table.all[index]!, args, this.#replies[at]);
    const isLong = this.#replies.some((reply) => reply instanceof EncodedReply);
    this.#call.reply(isLong ? flattened(this.#replies) : this.#replies);
  }

  /** Returns false if the commands cannot wait for a barrier. Later commands wait until they have run, so nothing overtakes them. */
  #readBehindBarrier(part: Part): boolean {
    const call = this.#call;
    const { context, session, requestOptions } = call;
    const { all } = context.table;
    if (this.#overlaps && (session.pipeline.pending > 1 || session.hasMoreInput)) return false;
    if (this.#watched.length > 0 || session.tracking !== undefined || part.length > barrierReadsMax)
      return false;
    if (this.#begun > 1 || !part.every((at) => all[this.#queued[at]!.index]!.readsRows)) return false;
    const barrier = joinBarrierOfAll(context.node, this.#division.keysOf(part), requestOptions);
    const barrierEnded = (): void => {
      const reads = part.map((at) => {
        const { index, args, keys } = this.#queued[at]!;
        return { command: all[index]!, args, keys };
      });
      const replies =
        barrier?.state === 'passed'
          ? repliesBehindBarrier(call, reads, { ...requestOptions, barrier })
          : undefined;
      if (replies instanceof CodedError) {
        call.fail(replies);
        return;
      }
      if (replies === undefined) {
        call.optionsAfterBarrier = { ...requestOptions, waitingSince: barrier!.openedAt };
        this.#sendParts([part]);
        return;
      }
      for (const [index, reply] of replies.entries()) {
        context.statistics.countCall(reads[index]!.command.index);
        this.#replies[part[index]!] = reply;
      }
      this.#resume();
    };
    barrier?.addWaiter({ barrierEnded: call.guarded(barrierEnded) });
    return barrier !== undefined;
  }

  #sendParts(parts: readonly Part[]): void {
    // Once other commands have run or are to run, a failure is reported for each command instead of the whole EXEC.
    const isOnlyPart = parts.length === 1 && this.#steps.length === 1 + this.#local.length;
    let failure: CodedError | undefined;
    // `gather` bounds the requests in flight, and each one's deadline starts when it is sent. A failed slot does
    // not stop the others.
    gather<boolean>(
      this.#call,
      parts.map((part) => this.#routingKeyOf(part)),
      (key, index, done) =>
        this.#send(key, parts[index]!, (error, isUnchanged) => {
          failure ??= error;
          done(undefined, isUnchanged);
        }),
      (areUnchanged) => {
        if (areUnchanged.includes(false)) this.#call.reply(NULL_ARRAY);
        else if (failure !== undefined && this.#maySplit(parts[0]!, failure)) this.#split(parts[0]!, failure);
        else if (failure !== undefined && isOnlyPart) this.#call.fail(failure);
        else this.#resume();
      },
    );
    if (this.#overlaps && isOnlyPart) this.#call.sent();
  }

  #routingKeyOf(part: Part): ByteString {
    const keys = this.#division.keysOf(part);
    // A transaction that names no key of another database than 0 still belongs in the slot of that database.
    const database = this.#queued[part[0] ?? -1]?.database ?? 0;
    return keys.length > 0 || database === 0
      ? routingKeyOf(this.#call, [{ keys }])
      : databasePrefix(database);
  }

  #maySplit(part: Part, failure: CodedError): boolean {
    const { isIndivisible, spansSlots } = this.#division;
    if (isIndivisible || !spansSlots || this.#watched.length > 0) return false;
    const keys = part.flatMap((at) => this.#queued[at]!.keys);
    const isInOneSlot = areInOneSlot(keys) && part.every((at) => this.#queued[at]!.keys.length > 0);
    return !isInOneSlot && (lacksMajority(this.#call, keys, failure) || isTooLarge(failure));
  }

  /** Goes on slot by slot, from the first command of the part that failed. */
  #split(part: Part, failure: CodedError): void {
    const keys = part.flatMap((at) => this.#queued[at]!.keys);
    reportSplit(this.#call, keys, failure);
    const completed = this.#steps.slice(0, --this.#begun);
    this.#steps = [...completed, ...this.#division.stepsBySlot(part[0]!), ...this.#local];
    this.#resume();
  }

  /** Sends the commands of one transaction to their leader. */
  #send(
    key: ByteString,
    part: Part,
    done: (error: CodedError | undefined, isUnchanged: boolean) => void,
  ): void {
    const { context, data, requestOptions, session } = this.#call;
    const database = this.#queued[part[0] ?? -1]?.database ?? session.database;
    const commands = this.#commandsOf(part, database);
    for (const at of part) context.statistics.countCall(this.#queued[at]!.index);
    const { protocol } = session;
    const { eventClasses } = data;
    const hasScript = part.some(
      (at) => context.table.all[this.#queued[at]!.index]!.spec.family === 'scripting',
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
    const queued = part.map((at) => this.#queued[at]!);
    const own = part.every(isRead) ? readOnlyOptions(requestOptions) : requestOptions;
    const options = this.#division.spansSlots
      ? withWholeDatabases(this.#call, withSpan(own, [{ keys: this.#division.keysOf(part) }]), queued)
      : own;
    data.update(key, EXEC_TRANSACTION, args, options, (error, reply, progress) => {
      if (progress !== undefined) session.recordWrite(progress);
      if (error === undefined ? reply !== null : error.outcome === 'unknown')
        forgetCounts(this.#call, options);
      if (error !== undefined) {
        for (const at of part) this.#replies[at] = replyOfError(isRead(at) ? readErrorOf(error) : error);
        done(error, true);
        return;
      }
      try {
        const replies = reply === null ? [] : decodeReplies(reply);
        for (let index = 0; index < part.length; index++)
          this.#replies[part[index]!] = replies[index] ?? null;
        const published = replies.slice(part.length).map(decodeOutboxMessage);
        publishInTurn(this.#call, published, () => done(undefined, reply !== null));
      } catch (thrown) {
        this.#call.abort(thrown);
      }
    });
  }

  /** Returns the commands of a transaction that begins in a database, with a SELECT wherever that changes. */
  #commandsOf(part: Part, first: number): readonly (readonly Uint8Array[])[] {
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
    if (!this.#overlaps) session.database = database;
    const command = context.table.all[index]!;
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

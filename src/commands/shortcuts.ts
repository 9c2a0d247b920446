/**
 * Runs a command on one key without a `Call` and without pipeline ordering, if its connection has nothing else in flight. The
 * command's fast path replies at once if no other node is needed. A read through the log, of one key or of several in one group,
 * first waits for a read barrier (`session/barrier-queue.ts`). Whatever is unusual takes the dispatcher's regular path.
 */

import { type ByteString, byteString } from '../base/bytes.ts';
import { Slab } from '../base/slab.ts';
import { KEY_BYTES_MAX, type RequestOptions } from '../node/api/api.ts';
import type { ReadBarrier } from '../node/api/read-barrier.ts';
import { copyArguments } from '../resp/feed.ts';
import type { RespValue } from '../resp/value.ts';
import { isFastPathPermitted } from './acl/authorization.ts';
import { keepsOrderBetweenGroups } from './cluster/cluster-clients.ts';
import { internalErrorReply } from './error-replies.ts';
import { joinBarrierOfAll, SNAPSHOT_KEYS_MAX } from './execution/barrier-reads.ts';
import type { CallRecorder } from './monitoring/call-recorder.ts';
import { admissionErrorOf } from './session/admission.ts';
import { BarrierQueue, type WaitingRead } from './session/barrier-queue.ts';
import type { Session } from './session/session.ts';
import { Call, type CallRunner, type Command, type CommandContext, type Complete } from './table/command.ts';
import { keysOf, storedKeysOf, validateKey } from './table/key-specs.ts';

/** Holds the arguments of waiting reads. */
const slab = new Slab();

export class Shortcuts {
  readonly runner: CallRunner;
  readonly #context: CommandContext;
  readonly #recorder: CallRecorder;

  constructor(runner: CallRunner, recorder: CallRecorder) {
    this.runner = runner;
    this.#context = runner.context;
    this.#recorder = recorder;
  }

  /**
   * Returns true if the command has been answered, or waits for a barrier.
   * @param override the request options from `DURE.WITH`, if any
   */
  take(
    session: Session,
    command: Command,
    args: readonly Uint8Array[],
    override: RequestOptions | undefined,
    complete: Complete,
  ): boolean {
    if ((command.fastPath === undefined && !command.readsRows) || !this.isPlain(session, command))
      return false;
    const keys = validKeysOf(session, command, args);
    if (keys === undefined || (override !== undefined && session.account.permissions !== undefined))
      return false;
    const key = keys[0]!;
    const options = override ?? session.requestOptions;
    const isFirst = session.barrierQueue?.isEmpty !== false;
    if (isFirst && this.runFastPath(session, command, args, key, options, 0, complete)) return true;
    if (!command.readsRows || override !== undefined) return false;
    const { node } = this.#context;
    const barrier =
      keys.length === 1 ? node.joinBarrier(key, options) : joinBarrierOfAll(node, keys, options);
    if (barrier === undefined) return false;
    session.barrierQueue ??= new BarrierQueue();
    if (session.barrierQueue.hasOtherGroup(barrier) && keepsOrderBetweenGroups(this.#context, session, key))
      return false;
    session.barrierQueue.add(
      new BarrierRead(this, session, command, copyArguments(args, slab), keys, barrier, complete),
      options,
    );
    return true;
  }

  /** Returns true if nothing about the connection or the node calls for the regular path. */
  isPlain(session: Session, command: Command): boolean {
    const { statistics, server } = this.#context;
    if (session.pipeline.pending > 0 || session.replyMode !== 'on' || session.queued !== undefined)
      return false;
    if (session.tracking !== undefined || statistics.monitors.size > 0) return false;
    return admissionErrorOf(session, command) === undefined && !server.isLoading;
  }

  /**
   * Tries the command's fast path, and returns true if that replied.
   * @param waitingSince in monotonic milliseconds; 0 if the command has not waited
   */
  runFastPath(
    session: Session,
    command: Command,
    args: readonly Uint8Array[],
    key: ByteString,
    options: RequestOptions,
    waitingSince: number,
    complete: Complete,
  ): boolean {
    const context = this.#context;
    const { statistics, node } = context;
    if (command.fastPath === undefined) return false;
    // The regular path reports and logs a denial.
    if (!isFastPathPermitted(session, command, args)) return false;
    const startedAt =
      waitingSince === 0 && statistics.isTimedNext(command.index) ? node.monotonic() : waitingSince;
    let reply: RespValue | undefined;
    try {
      reply = command.fastPath(context, session, options, key, args);
    } catch (thrown) {
      node.reportCommandFailure(command.fullName, thrown);
      reply = internalErrorReply(!command.flags.has('readonly'));
    }
    if (reply === undefined) return false;
    const isTimed = statistics.countCall(command.index);
    if (isTimed || waitingSince > 0) {
      const now = node.monotonic();
      if (isTimed) statistics.recordLatency(command.index, now - startedAt);
      if (waitingSince > 0) session.lastCommandAt = now;
      this.#recorder.record({ session, command, args, keys: [key] }, reply, now - startedAt);
    }
    statistics.activity?.recordKey(key, command.flags.has('write'));
    session.lastCommand = command.fullName;
    complete(reply);
    return true;
  }
}

/** Returns the stored form of a command's keys, or undefined if it has none, too many, or an invalid one. */
function validKeysOf(
  { database }: Session,
  command: Command,
  args: readonly Uint8Array[],
): readonly ByteString[] | undefined {
  if (command.hasOneKey ? args[1]!.length > KEY_BYTES_MAX : args.length > SNAPSHOT_KEYS_MAX + 1)
    return undefined;
  const named = command.hasOneKey ? [byteString(args[1]!)] : keysOf(command, args);
  for (const key of named) if (validateKey(key) !== undefined) return undefined;
  if (named.length === 0) return undefined;
  return database === 0 ? named : storedKeysOf(command, args, database, named);
}

class BarrierRead implements WaitingRead {
  readonly barrier: ReadBarrier;
  readonly #shortcuts: Shortcuts;
  readonly #session: Session;
  readonly #command: Command;
  readonly #args: readonly Uint8Array[];
  readonly #keys: readonly ByteString[];
  readonly #complete: Complete;

  constructor(
    shortcuts: Shortcuts,
    session: Session,
    command: Command,
    args: readonly Uint8Array[],
    keys: readonly ByteString[],
    barrier: ReadBarrier,
    complete: Complete,
  ) {
    this.barrier = barrier;
    this.#shortcuts = shortcuts;
    this.#session = session;
    this.#command = command;
    this.#args = args;
    this.#keys = keys;
    this.#complete = complete;
  }

  start(options: RequestOptions | undefined): boolean {
    const shortcuts = this.#shortcuts;
    const session = this.#session;
    const command = this.#command;
    const keys = this.#keys;
    const { openedAt } = this.barrier;
    const isAnswered =
      options !== undefined &&
      command.fastPath !== undefined &&
      shortcuts.isPlain(session, command) &&
      shortcuts.runFastPath(session, command, this.#args, keys[0]!, options, openedAt, this.#complete);
    if (!isAnswered) {
      const call = new Call(shortcuts.runner, session, command, this.#args, keys, undefined, this.#complete);
      // The reads of a handler may be far apart in time, so those of several keys may use the barrier only on a snapshot.
      if (keys.length > 1) call.snapshotOptions = options;
      call.optionsAfterBarrier =
        options !== undefined && keys.length === 1
          ? options
          : { ...session.requestOptions, waitingSince: openedAt };
      call.waitingSince = openedAt;
      session.pipeline.enter(call);
    }
    return session.pipeline.pending === 0;
  }
}

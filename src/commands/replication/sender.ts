/**
 * Runs work that sends a long output to one client. The work advances when a request to the node completes and on the server's tick, for
 * a few milliseconds at a time, and only while the client keeps up.
 */

import type { CodedError } from '../../base/errors.ts';
import type { Steps } from '../../base/steps.ts';
import type { ErrorReply, RespValue } from '../../resp/value.ts';
import { refuse } from '../arguments.ts';
import { errorReply, replyOfThrown } from '../error-replies.ts';
import type { Call } from '../table/command.ts';

const stepMs = 2;

export const ERROR_GONE: ErrorReply = errorReply('ERR the client closed the connection');

/** Answers a blocked call. Its duration is kept out of the slow log and the latency statistics. */
export function endWait(call: Call, reply: RespValue | undefined): void {
  call.session.blocked = false;
  call.startedAt = 0;
  call.waitingSince = 0;
  if (reply === undefined) call.silent();
  else call.reply(reply);
}

export interface SenderHooks {
  /** Called on each tick. @throws CommandError to end the work */
  onTick?(): void;
  /** Called once, after the work's `finally` blocks. */
  onEnd(error: ErrorReply | undefined): void;
}

export class Sender {
  /** When output was last queued, in monotonic milliseconds. */
  sentAt: number;
  readonly #call: Call;
  /** Undefined before the start and after the end. */
  #work: Steps<void> | undefined;
  #hooks: SenderHooks | undefined;
  #waitsFor: 'tick' | 'request' | 'nothing' = 'tick';

  constructor(call: Call) {
    this.#call = call;
    this.sentAt = call.node.monotonic();
  }

  get isOver(): boolean {
    return this.#work === undefined;
  }

  run(work: Steps<void>, hooks: SenderHooks): void {
    this.#work = work;
    this.#hooks = hooks;
    this.#guarded(() => this.#advance());
    if (this.isOver) return;
    this.#call.context.server.poll(() => {
      this.#guarded(() => {
        if (this.#call.session.closed) refuse(ERROR_GONE);
        hooks.onTick?.();
        if (this.#waitsFor === 'tick') this.#advance();
      });
      return this.isOver;
    });
  }

  /** Queues a few bytes, whether or not the client has room for them. */
  push(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    this.#call.session.link.push(bytes);
    this.sentAt = this.#call.node.monotonic();
  }

  /** Queues bytes, and waits until less than `backlogBytes` are unread. @throws CommandError if that takes longer than `stallMs` */
  *send(bytes: Uint8Array, backlogBytes: number, stallMs: number = Number.POSITIVE_INFINITY): Steps<void> {
    const { session, node } = this.#call;
    this.push(bytes);
    const deadline = node.monotonic() + stallMs;
    yield;
    while (session.link.outputBytesQueued >= backlogBytes) {
      if (node.monotonic() > deadline)
        refuse(errorReply(`ERR the client read too little for ${stallMs / 1000} s`));
      yield* this.nextTick();
    }
  }

  *nextTick(): Steps<void> {
    yield () => {
      this.#waitsFor = 'tick';
    };
  }

  /**
   * Makes a request to the node, and returns its result.
   * @param discard receives a result that arrives after the work has ended
   * @throws CodedError
   */
  *request<T>(
    start: (done: (error: CodedError | undefined, result: T) => void) => void,
    discard?: (result: T) => void,
  ): Steps<T> {
    let outcome: { readonly error: CodedError | undefined; readonly result: T } | undefined;
    yield (resume) =>
      start((error, result) => {
        outcome = { error, result };
        if (this.isOver) discard?.(result);
        else resume();
      });
    if (outcome!.error !== undefined) throw outcome!.error;
    return outcome!.result;
  }

  #advance(): void {
    const { node } = this.#call;
    const deadline = node.monotonic() + stepMs;
    this.#waitsFor = 'nothing';
    while (this.#waitsFor === 'nothing') {
      const step = this.#work!.next();
      if (step.done === true) {
        this.#end(undefined);
        return;
      }
      if (step.value === undefined) {
        if (node.monotonic() >= deadline) this.#waitsFor = 'tick';
        continue;
      }
      let isLate = false;
      this.#waitsFor = 'request';
      step.value(() => {
        // Waiting for the next tick would add its interval to every request.
        if (isLate) this.#guarded(() => this.#advance());
        else this.#waitsFor = 'nothing';
      });
      isLate = true;
    }
  }

  #guarded(action: () => void): void {
    if (this.isOver) return;
    try {
      action();
    } catch (thrown) {
      this.#end(replyOfThrown(thrown));
    }
  }

  #end(error: ErrorReply | undefined): void {
    const work = this.#work;
    if (work === undefined) return;
    this.#work = undefined;
    work.return();
    this.#hooks!.onEnd(error);
  }
}

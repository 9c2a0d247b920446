/**
 * A call on the embedded node, from the application's request until its promise settles.
 *
 * The node answers every attempt within its own request timeout, so this class only limits the wait in `call-queue.ts`
 * and decides whether to retry.
 * The rules are the client's (`client/call-router.ts`): an attempt that was certainly not executed is retried with
 * backoff, within the retry budget. One with an unknown outcome is retried only if the operation is
 * repeatable.
 */

import { RETRYABLE_CODES, retryDelayMs } from '../client/backoff.ts';
import { DureError } from '../client/errors.ts';
import type { Outcome } from '../src/base/errors.ts';
import { CodedError } from '../src/base/errors.ts';
import { ERROR_DESCRIPTIONS, replyOfError } from '../src/commands/error-replies.ts';
import type { QueuedCall } from './call-queue.ts';

/** A call that waits is refused when this much of its deadline is left, or half of it. In milliseconds. */
const reservedMsMax = 1000;

export type Done<T> = (error: Error | undefined, value: T) => void;

/** A request to the node, which `LocalCall` may run several times. */
export interface Attempt<T> {
  readonly isWrite: boolean;
  /** True if it may be retried even when an earlier attempt may have been applied. */
  readonly isRepeatable: boolean;
  /**
   * Runs one attempt.
   * @param timeoutMs the remaining time; undefined if it exceeds the node's own request timeout
   */
  run(timeoutMs: number | undefined, done: Done<T>): void;
}

/** The part of `LocalStore` that a call uses. */
export interface CallHost {
  /** Returns the error for a closed or failed node, or undefined while the node is serving. */
  terminalError(outcome: Outcome): DureError | undefined;
  /** Spends one retry, if the attempt limit and the retry budget allow it. */
  tryRetry(attempts: number): boolean;
  settled(call: LocalCall<unknown>, failed: boolean): void;
  readonly requestTimeoutMs: number;
}

export class LocalCall<T> implements QueuedCall {
  startedAt: number | undefined = undefined;
  readonly #attempt: Attempt<T>;
  readonly #host: CallHost;
  readonly #deadlineAt: number;
  readonly #signal: AbortSignal | undefined;
  readonly #resolve: (value: T) => void;
  readonly #reject: (error: Error) => void;
  #attempts = 0;
  #isInFlight = false;
  /** True if an earlier attempt may have been applied, or may still be. */
  #mayBeApplied = false;
  #settled = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    attempt: Attempt<T>,
    host: CallHost,
    deadlineMs: number,
    signal: AbortSignal | undefined,
    resolve: (value: T) => void,
    reject: (error: Error) => void,
  ) {
    this.#attempt = attempt;
    this.#host = host;
    this.#deadlineAt = performance.now() + deadlineMs;
    this.#signal = signal;
    this.#resolve = resolve;
    this.#reject = reject;
    signal?.addEventListener('abort', this.#onAbort, { once: true });
  }

  get isSettled(): boolean {
    return this.#settled;
  }

  /** Limits the wait for its turn. A call that began just before its deadline would end with an unknown outcome. */
  wait(): void {
    const leftMs = this.#deadlineAt - performance.now();
    const message = 'the node has more calls than it can finish in time; nothing was done; try again later';
    this.#timer = setTimeout(
      () => this.#settle(new DureError('overloaded', this.#outcome, true, message)),
      leftMs - Math.min(leftMs / 2, reservedMsMax),
    );
  }

  begin(): void {
    clearTimeout(this.#timer);
    const leftMs = this.#deadlineAt - performance.now();
    this.#attempts += 1;
    this.#isInFlight = true;
    const timeoutMs = leftMs < this.#host.requestTimeoutMs ? Math.max(1, leftMs) : undefined;
    try {
      this.#attempt.run(timeoutMs, (error, value) => {
        this.#isInFlight = false;
        if (this.#settled) return;
        if (error === undefined) this.#settle(undefined, value);
        else if (error instanceof CodedError) this.#onFailure(error);
        else this.#settle(error);
      });
    } catch (error) {
      // A call that waited begins outside the application's stack.
      this.#settle(error as Error);
    }
  }

  /** Fails the call if the node is closed or has failed. */
  end(): void {
    const terminalError = this.#host.terminalError(this.#outcome);
    if (terminalError !== undefined) this.#settle(terminalError);
  }

  /** The outcome to report if the call failed now. */
  get #outcome(): Outcome {
    if (!this.#attempt.isWrite) return 'none';
    return this.#mayBeApplied || this.#isInFlight ? 'unknown' : 'fail';
  }

  #onFailure(error: CodedError): void {
    const { isRepeatable, isWrite } = this.#attempt;
    if (error.outcome === 'unknown') this.#mayBeApplied = true;
    const isRetryable =
      error.outcome === 'unknown' ? isRepeatable : RETRYABLE_CODES.has(ERROR_DESCRIPTIONS[error.code].code);
    const terminalError = this.#host.terminalError(this.#outcome);
    const waitMs = retryDelayMs(this.#attempts - 1, Math.random);
    const inTime = performance.now() + waitMs < this.#deadlineAt;
    if (terminalError !== undefined) this.#settle(terminalError);
    else if (isRetryable && inTime && this.#host.tryRetry(this.#attempts)) {
      this.#timer = setTimeout(() => this.begin(), waitMs);
    } else this.#settle(errorOf(error, isWrite ? this.#outcome : 'none', isRetryable));
  }

  #settle(error: Error): void;
  #settle(error: undefined, value: T): void;
  #settle(error: Error | undefined, value?: T): void {
    if (this.#settled) return;
    this.#settled = true;
    clearTimeout(this.#timer);
    this.#signal?.removeEventListener('abort', this.#onAbort);
    this.#host.settled(this as LocalCall<unknown>, error !== undefined);
    if (error === undefined) this.#resolve(value as T);
    else this.#reject(error);
  }

  readonly #onAbort = (): void => {
    this.#settle(
      new DureError('aborted', this.#outcome, false, 'the call was aborted', this.#signal?.reason),
    );
  };
}

/**
 * Converts a node's error to a `DureError`. The code is kept, except that `siblings` becomes `SIBLINGS` as in
 * the client.
 */
export function errorOf(error: CodedError, outcome: Outcome, retryable: boolean): DureError {
  if (error.code === 'siblings') {
    const message = 'the key has several values, written concurrently: give `merge`, or use getVersions';
    return new DureError('SIBLINGS', outcome, false, message, error);
  }
  const reported = outcome === error.outcome ? error : new CodedError(error.code, outcome, error.message);
  return new DureError(error.code, outcome, retryable, replyOfError(reported).message, error);
}

/**
 * A call: one operation, from the application's request until its promise settles, across all attempts. It
 * tracks whether any attempt may have applied a write, which determines the `outcome` of an error.
 */

import type { Outcome } from '../src/base/errors.ts';
import type { RespValue } from '../src/resp/value.ts';
import type { Argument, PendingRequest } from './connection.ts';
import { DureError } from './errors.ts';
import { type RequestId, withRequestId } from './request-ids.ts';

/** Options that every call accepts. */
export interface CallOptions {
  /** Aborts the call. A write that was already sent may still be applied. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Time limit for the call, including retries, in milliseconds. Default: the `deadlineMs` of the client or
   * node.
   */
  readonly deadlineMs?: number | undefined;
}

export type Spread = 'replicas' | 'nodes';

/** A command, its routing and retry properties, and the parser for its reply. */
export interface Operation<T> {
  readonly args: readonly Argument[];
  /** Hash slot of the key, or -1 if any node can serve the command. */
  readonly slot: number;
  readonly isWrite: boolean;
  /** True if it may be retried even when an earlier attempt may have been applied. */
  readonly isRepeatable: boolean;
  /** A read may go to a random one of its replicas or of all nodes, instead of the leader. */
  readonly spread?: Spread | undefined;
  /** True if it is sent with a request id, which makes a retry safe. */
  readonly takesId?: boolean;
  /** The code of an error that the caller handles with another operation, and that therefore counts as no failure. */
  readonly handledCode?: string;
  /**
   * Parses the reply.
   * @throws DureError if the reply is malformed
   */
  read(reply: RespValue): T;
}

/** Callbacks from a call to its `CallRouter`. */
export interface CallHost {
  replied(call: Call<unknown>, reply: RespValue): void;
  lost(call: Call<unknown>, sent: boolean, reason: string): void;
  settled(call: Call<unknown>, error: DureError | undefined): void;
}

export class Call<T> implements PendingRequest {
  readonly operation: Operation<T>;
  /** Both times are in milliseconds on the monotonic clock. */
  readonly startedAt: number;
  readonly deadlineAt: number;
  settled = false;
  /** Number of times the call was queued on a connection. */
  attempts = 0;
  /** Address of the node of the current or last attempt. */
  node = '';
  /** Nodes on which the call has failed. Cleared once it has failed on all of them. */
  readonly tried: string[] = [];
  /** True if an earlier attempt may have been applied, or may still be. */
  mayBeApplied = false;
  /** True from the write to the socket until the reply arrives. */
  isInFlight = false;
  /** Why the last attempt failed. */
  lastError = '';
  /** The request id that attempts are sent with, if any. */
  id: RequestId | undefined = undefined;
  /** How the first attempt with an unknown outcome ended. The call fails with this if it cannot be retried. */
  doubt: { readonly code: string; readonly message: string } | undefined = undefined;

  readonly #host: CallHost;
  readonly #resolve: (value: T) => void;
  readonly #reject: (error: DureError) => void;
  readonly #signal: AbortSignal | undefined;

  constructor(
    operation: Operation<T>,
    times: { readonly startedAt: number; readonly deadlineAt: number },
    signal: AbortSignal | undefined,
    host: CallHost,
    resolve: (value: T) => void,
    reject: (error: DureError) => void,
  ) {
    this.operation = operation;
    this.startedAt = times.startedAt;
    this.deadlineAt = times.deadlineAt;
    this.#host = host;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#signal = signal;
    signal?.addEventListener('abort', this.#onAbort, { once: true });
  }

  get args(): readonly Argument[] {
    return withRequestId(this.id, this.mayBeApplied, this.operation.args);
  }

  /** The outcome to report if the call failed now. */
  get outcome(): Outcome {
    if (!this.operation.isWrite) return 'none';
    return this.mayBeApplied || this.isInFlight ? 'unknown' : 'fail';
  }

  sending(): void {
    this.isInFlight = true;
  }

  replied(reply: RespValue): void {
    this.isInFlight = false;
    this.#host.replied(this as Call<unknown>, reply);
  }

  lost(sent: boolean, reason: string): void {
    if (sent) this.mayBeApplied = true;
    this.isInFlight = false;
    this.#host.lost(this as Call<unknown>, sent, reason);
  }

  succeed(value: T): void {
    if (!this.#settle(undefined)) return;
    this.#resolve(value);
  }

  /** Rejects the call with an error that carries the current `outcome`. */
  fail(code: string, retryable: boolean, message: string, cause?: unknown): void {
    const problem = this.lastError === '' || message.includes(this.lastError) ? '' : `: ${this.lastError}`;
    const { outcome } = this;
    const unknown = outcome === 'unknown' && !message.includes('may or may not');
    const advice = unknown ? '; the write may or may not be applied; read the key to check' : '';
    this.failWith(new DureError(code, outcome, retryable, `${message}${problem}${advice}`, cause));
  }

  failWith(error: DureError): void {
    if (!this.#settle(error)) return;
    this.#reject(error);
  }

  #settle(error: DureError | undefined): boolean {
    if (this.settled) return false;
    this.settled = true;
    this.#signal?.removeEventListener('abort', this.#onAbort);
    this.#host.settled(this as Call<unknown>, error);
    return true;
  }

  readonly #onAbort = (): void => this.fail('aborted', false, 'the call was aborted', this.#signal?.reason);
}

/**
 * Runs blocking commands (BLPOP and similar) as a series of bounded attempts, until there is a result, the
 * timeout passes or the signal is aborted. Cancellation unblocks the command at the node, so an element
 * popped at the last moment is returned instead of lost.
 */

import type { RespValue } from '../src/resp/value.ts';
import { retryDelayMs } from './backoff.ts';
import { DureError } from './errors.ts';
import type { BlockingCommand } from './operations.ts';

/**
 * One attempt, which blocks for at most `ms` milliseconds or until `handle` is stopped.
 * @returns null if there was no result
 * @throws DureError
 */
export type WaitAttempt = (command: BlockingCommand, ms: number, handle: WaitHandle) => Promise<RespValue>;

const now = (): number => performance.now();

export class BlockingCommands {
  /** Maximum time that one attempt blocks. */
  readonly #attemptMs: number;
  readonly #handles: Set<WaitHandle> = new Set();
  /** The reason for closing, once closed. */
  #closed: string | undefined;

  constructor(attemptMs: number) {
    this.#attemptMs = attemptMs;
  }

  /** See `Store.wait`. */
  async wait(
    command: BlockingCommand,
    waitMs: number,
    signal: AbortSignal | undefined,
    attempt: WaitAttempt,
  ): Promise<RespValue> {
    const handle = new WaitHandle();
    const stop = (): void => handle.stop();
    this.#handles.add(handle);
    signal?.addEventListener('abort', stop, { once: true });
    try {
      return await this.#runAttempts(command, now() + waitMs, signal, handle, attempt);
    } finally {
      signal?.removeEventListener('abort', stop);
      this.#handles.delete(handle);
    }
  }

  async #runAttempts(
    command: BlockingCommand,
    deadlineAt: number,
    signal: AbortSignal | undefined,
    handle: WaitHandle,
    attempt: WaitAttempt,
  ): Promise<RespValue> {
    const outcome = command.isWrite ? 'fail' : 'none';
    /** The number of consecutive retryable failures, and the last of them. */
    let failures = 0;
    let lastError: DureError | undefined;
    for (let isFirst = true; ; isFirst = false) {
      if (this.#closed !== undefined) throw new DureError('closed', outcome, false, this.#closed);
      if (signal?.aborted === true) {
        throw new DureError('aborted', outcome, false, 'the wait was aborted', signal.reason);
      }
      const leftMs = deadlineAt - now();
      if (leftMs <= 0 && !isFirst) {
        if (lastError === undefined) return null;
        throw lastError;
      }
      try {
        const reply = await attempt(
          command,
          Math.max(1, Math.ceil(Math.min(this.#attemptMs, leftMs))),
          handle,
        );
        if (reply !== null) return reply;
        failures = 0;
        lastError = undefined;
      } catch (error) {
        if (!(error instanceof DureError) || !error.retryable) throw error;
        lastError = error;
        await handle.pause(Math.min(retryDelayMs(failures++, Math.random), deadlineAt - now()));
      }
    }
  }

  /** Cancels all blocking commands, and waits up to `graceMs` for them to finish. */
  async close(reason: string, graceMs: number): Promise<void> {
    this.#closed = reason;
    for (const handle of this.#handles) handle.stop();
    const deadlineAt = now() + graceMs;
    while (this.#handles.size > 0 && now() < deadlineAt)
      await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

/** Interrupts the current attempt or backoff delay of a blocking command. */
export class WaitHandle {
  /** Set by each attempt or delay to the function that interrupts it. */
  stop: () => void = () => {};

  pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms);
      this.stop = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }
}

/**
 * Runs blocking commands (BLPOP and similar) as a series of bounded attempts, until there is a result, the
 * timeout passes or the signal is aborted. Cancellation unblocks the command at the node, so an element
 * popped at the last moment is returned instead of lost.
 */

import type { RespValue } from '../src/resp/value.ts';
import { repeatWaitMs } from './backoff.ts';
import { DureError } from './errors.ts';
import type { WaitingCommand } from './operations.ts';

/**
 * One attempt, which blocks for at most `ms` milliseconds or until `handle` is stopped.
 * @returns null if there was no result
 * @throws DureError
 */
export type WaitAttempt = (command: WaitingCommand, ms: number, hand: WaitHand) => Promise<RespValue>;

const now = (): number => performance.now();

export class Waits {
  /** Maximum time that one attempt blocks. */
  readonly #attemptMs: number;
  readonly #hands: Set<WaitHand> = new Set();
  /** The reason for closing, once closed. */
  #closed: string | undefined;

  constructor(attemptMs: number) {
    this.#attemptMs = attemptMs;
  }

  /** See `Store.wait`. */
  async wait(
    command: WaitingCommand,
    waitMs: number,
    signal: AbortSignal | undefined,
    attempt: WaitAttempt,
  ): Promise<RespValue> {
    const hand = new WaitHand();
    const stop = (): void => hand.stop();
    this.#hands.add(hand);
    signal?.addEventListener('abort', stop, { once: true });
    try {
      return await this.#goOn(command, now() + waitMs, signal, hand, attempt);
    } finally {
      signal?.removeEventListener('abort', stop);
      this.#hands.delete(hand);
    }
  }

  async #goOn(
    command: WaitingCommand,
    until: number,
    signal: AbortSignal | undefined,
    hand: WaitHand,
    attempt: WaitAttempt,
  ): Promise<RespValue> {
    const outcome = command.isWrite ? 'fail' : 'none';
    /** The number of consecutive retryable failures, and the last of them. */
    let failures = 0;
    let problem: DureError | undefined;
    for (let isFirst = true; ; isFirst = false) {
      if (this.#closed !== undefined) throw new DureError('closed', outcome, false, this.#closed);
      if (signal?.aborted === true) {
        throw new DureError('aborted', outcome, false, 'the wait was aborted', signal.reason);
      }
      const leftMs = until - now();
      if (leftMs <= 0 && !isFirst) {
        if (problem === undefined) return null;
        throw problem;
      }
      try {
        const reply = await attempt(command, Math.max(1, Math.ceil(Math.min(this.#attemptMs, leftMs))), hand);
        if (reply !== null) return reply;
        failures = 0;
        problem = undefined;
      } catch (error) {
        if (!(error instanceof DureError) || !error.retryable) throw error;
        problem = error;
        await hand.pause(Math.min(repeatWaitMs(failures++, Math.random), until - now()));
      }
    }
  }

  /** Cancels all blocking commands, and waits up to `graceMs` for them to finish. */
  async close(reason: string, graceMs: number): Promise<void> {
    this.#closed = reason;
    for (const hand of this.#hands) hand.stop();
    const until = now() + graceMs;
    while (this.#hands.size > 0 && now() < until) await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

/** Interrupts the current attempt or backoff delay of a blocking command. */
export class WaitHand {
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

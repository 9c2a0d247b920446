/**
 * Retry budget and backoff.
 *
 * Retries draw from a bounded token bucket: each call deposits a fraction of a token, and each retry
 * withdraws a whole one. The bucket is normally full, so the burst of retries after a node failure is
 * allowed. When all calls fail, retries are limited to a fraction of the calls, which prevents a retry storm.
 * The delay before a retry is exponential backoff with full jitter (Brooker 2015), so clients that failed
 * together do not retry together.
 */

/** Limits on retries, shared by all calls, so that an outage does not cause a retry storm. */
export interface RetryBudgetOptions {
  /** Long-run ratio of retries to calls, from 0 to 1. Default 0.1. */
  readonly share?: number;
  /** Maximum burst of retries (the size of the token bucket). 0 disables retries. Default 1000. */
  readonly reserve?: number;
  /** Maximum number of attempts per call, including the first. Default 8. */
  readonly attemptsMax?: number;
}

export class RetryBudget {
  readonly share: number;
  readonly reserve: number;
  readonly attemptsMax: number;
  #tokens: number;

  constructor({ share = 0.1, reserve = 1000, attemptsMax = 8 }: RetryBudgetOptions = {}) {
    this.share = share;
    this.reserve = reserve;
    this.attemptsMax = attemptsMax;
    this.#tokens = reserve;
  }

  /** Number of retries currently available. */
  get tokens(): number {
    return this.#tokens;
  }

  /** Credits the budget for one new call. */
  deposit(): void {
    this.#tokens = Math.min(this.reserve, this.#tokens + this.share);
  }

  /** Spends one retry. Returns false if the budget is exhausted. */
  withdraw(): boolean {
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }
}

/**
 * Error codes that guarantee that the command was not executed, so it can be retried later or on another
 * node.
 */
export const RETRYABLE_CODES: ReadonlySet<string> = new Set([
  'TRYAGAIN',
  'LOADING',
  'MISCONF',
  'MOVED',
  'ASK',
]);

const retryBaseMs = 10;
const retryLimitMs = 500;

/**
 * Returns the delay before a retry, in milliseconds.
 * @param round 0 for the first retry
 */
export function retryDelayMs(round: number, random: () => number): number {
  return fullJitterMs(round, retryBaseMs, retryLimitMs, random);
}

/** Returns a uniformly random delay from 0 to min(`baseMs` × 2^`round`, `limitMs`), in milliseconds. */
export function fullJitterMs(round: number, baseMs: number, limitMs: number, random: () => number): number {
  return random() * Math.min(limitMs, baseMs * 2 ** Math.min(round, 30));
}

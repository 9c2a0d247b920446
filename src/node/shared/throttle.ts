/**
 * Throttles background work: anti-entropy, rebalancing and hinted handoff.
 *
 * Each kind of work spends from a token bucket, and does not start while that is empty. All buckets fill at a
 * common share of their rate, which drops under load so that clients have priority. Load is measured as timer
 * lag: a late tick waited behind other work on the same cores, and a request would have waited as long.
 *
 * The share uses additive increase and multiplicative decrease, as in TCP (Chiu and Jain 1989). It reacts to
 * delay, not loss, as in LEDBAT (RFC 6817), so a node backs off before clients time out.
 */

import type { NodeLimits } from '../api/options.ts';

/** The tolerated timer lag, averaged over about `lagTicks` ticks, in milliseconds. */
const lagMaxMs = 1;
const lagTicks = 20;
/** The interval between adjustments that are based on the average lag, in milliseconds. */
const stepMs = 50;
const additiveIncrease = 1 / 60;
const decreaseFactor = 0.75;
/**
 * A single tick that is later than this affects p99 latency, and lowers the share immediately. In
 * milliseconds.
 */
const lateMaxMs = 8;
const spikeDecreaseFactor = 0.5;
const shareMin = 1 / 16;
/** Above this many requests in flight, all buckets fill at a quarter of the share. */
const busyRequestsMin = 256;
/** Above this many, routine anti-entropy gets only its guaranteed share, since each of its steps delays them all. */
const routineRequestsMax = 8;

/** Urgent anti-entropy may use this multiple of `repairShareMax`, within the bounds below. */
const urgentFactor = 6;
const [urgentMin, urgentMax] = [0.1, 0.5];
/** Caps the debt. Elapsed time includes process pauses, and no single step really takes this long. */
const debtMaxMs = 100;
/** The time charged per byte transferred, in milliseconds: 100 MB/s at a rate of 1. */
const byteCostMs = 0.00001;
/** The size charged for a fetch until its real size is known. Otherwise all fetches would start at once. */
const fetchBytes = 32 * 1024;

export interface BudgetOptions {
  /** The fill rate: milliseconds or bytes per millisecond. */
  readonly perMs: number;
  /** The burst size. */
  readonly burstMax: number;
  /** The greatest debt; unlimited if absent. */
  readonly debtMax?: number;
  /** The fraction of the rate that is guaranteed under any load, from 0 to 1. */
  readonly shareMin: number;
}

/** A token bucket of time or bytes. */
export class Budget {
  readonly #options: BudgetOptions;
  #balance: number;
  #waiting: (() => void)[] = [];
  /** The total spent. */
  spent = 0;

  constructor(options: BudgetOptions) {
    this.#options = options;
    this.#balance = options.burstMax;
  }

  /**
   * Adds the tokens for `ms` of elapsed time.
   * @param share the fraction of the rate, from 0 to 1
   */
  fill(ms: number, share = 1): void {
    const { perMs, burstMax, shareMin: least } = this.#options;
    this.#balance = Math.min(burstMax, this.#balance + ms * perMs * Math.max(least, share));
  }

  /** True if work may start. It may cost more than the balance, which leaves a debt. */
  get isOpen(): boolean {
    return this.#balance > 0;
  }

  spend(amount: number): void {
    const { debtMax = Number.POSITIVE_INFINITY } = this.#options;
    this.#balance = Math.max(-debtMax, this.#balance - amount);
    this.spent += amount;
  }

  /** Calls `run` as soon as work may start, in FIFO order. */
  whenOpen(run: () => void): void {
    if (this.#waiting.length === 0 && this.isOpen) run();
    else this.#waiting.push(run);
  }

  get hasWaiters(): boolean {
    return this.#waiting.length > 0;
  }

  /** Runs the waiters in order while tokens remain. */
  release(): void {
    for (let left = this.#waiting.length; left > 0 && this.isOpen; left--) this.#waiting.shift()!();
  }
}

export class Throttle {
  /** Time for routine anti-entropy, in milliseconds. */
  readonly routine: Budget;
  /** Time for urgent anti-entropy, on which something waits, and for rebalancing. */
  readonly urgent: Budget;
  /** Bytes received by rebalancing. The burst is small, because bursts delay clients. */
  readonly moves: Budget;
  /** Bytes sent by hinted handoff. */
  readonly handoff: Budget;
  #share = 1;
  #lagMs = 0;
  #tickedAt = Number.NaN;
  #stepAt = Number.NEGATIVE_INFINITY;

  constructor({ repairShareMax, moveBytesPerSecond, handoffBytesPerSecond }: NodeLimits) {
    const urgentMs = Math.min(urgentMax, Math.max(urgentMin, repairShareMax * urgentFactor));
    const [movePerMs, handoffPerMs] = [moveBytesPerSecond / 1000, handoffBytesPerSecond / 1000];
    this.routine = new Budget({ perMs: repairShareMax, burstMax: 2, debtMax: debtMaxMs, shareMin: 1 / 4 });
    this.urgent = new Budget({ perMs: urgentMs, burstMax: 8, debtMax: debtMaxMs, shareMin: 1 / 6 });
    this.moves = new Budget({ perMs: movePerMs, burstMax: 20 * movePerMs, shareMin });
    this.handoff = new Budget({ perMs: handoffPerMs, burstMax: 100 * handoffPerMs, shareMin: 1 });
  }

  /**
   * Refills the buckets. Call this on every tick.
   * @param lateMs how late this tick is, in milliseconds
   * @param requests the number of unanswered requests
   */
  tick(now: number, lateMs: number, requests: number): void {
    this.#adjustShare(now, lateMs);
    const ms = now > this.#tickedAt ? now - this.#tickedAt : 0;
    this.#tickedAt = now;
    const share = requests > busyRequestsMin ? this.#share / 4 : this.#share;
    this.routine.fill(ms, requests > routineRequestsMax ? 0 : share);
    this.urgent.fill(ms, share);
    this.moves.fill(ms, share);
    this.handoff.fill(ms, share);
  }

  #adjustShare(now: number, lateMs: number): void {
    this.#lagMs += (lateMs - this.#lagMs) / lagTicks;
    if (lateMs > lateMaxMs) this.#share *= spikeDecreaseFactor;
    if (now - this.#stepAt >= stepMs) {
      this.#stepAt = now;
      if (this.#lagMs > lagMaxMs) this.#share *= decreaseFactor;
      else this.#share += additiveIncrease;
    }
    this.#share = Math.min(1, Math.max(shareMin, this.#share));
  }

  /** Returns the time budget for anti-entropy. */
  time(urgent: boolean): Budget {
    return urgent ? this.urgent : this.routine;
  }

  /** Charges `bytes` that are about to be sent, and calls `run` when the time budget allows. */
  whenAllowed(urgent: boolean, bytes: number, run: () => void): void {
    this.time(urgent).spend(bytes * byteCostMs);
    this.time(urgent).whenOpen(run);
  }

  /** Calls `run` when a rebalancing fetch may start. Report its real size with `fetched` afterwards. */
  whenFetchAllowed(run: () => void): void {
    this.moves.whenOpen(() => {
      this.moves.spend(fetchBytes);
      this.urgent.whenOpen(run);
    });
  }

  fetched(bytes: number): void {
    this.moves.spend(bytes - fetchBytes);
    this.urgent.spend(bytes * byteCostMs);
  }

  get hasWaiters(): boolean {
    return this.routine.hasWaiters || this.urgent.hasWaiters || this.moves.hasWaiters;
  }

  /** Runs the waiters whose buckets have tokens again. */
  release(): void {
    for (const budget of [this.moves, this.urgent, this.routine]) budget.release();
  }
}

/**
 * The throttle: how much of this node work takes that no client waits for. That is comparing replicas, moving rows to
 * new owners, and handing over hints.
 *
 * Such work is paid from budgets (token buckets): they fill as time passes, and nothing is begun while its budget is
 * empty. All fill at one share of their rate, which falls while the machine is crowded, so that clients are served
 * first. That shows at the clock: a tick that comes late waited behind other work, of this process or of another on the
 * same cores, and a request would have waited as long.
 *
 * The share rises by steps and falls by factors, as in TCP (Chiu and Jain, 1989), on delay and not on loss, as in
 * LEDBAT (RFC 6817): a node gives way before clients time out.
 */

import type { NodeLimits } from '../api/options.ts';

/** Ticks that are late by less, on average over about the last 20, are no reason to slow down, milliseconds. */
const lagMostMs = 1;
const lagTicks = 20;
/** Between two changes of the share by the average, milliseconds. */
const stepMs = 50;
const raise = 1 / 60;
const lower = 0.75;
/** One tick that is later than this is one of those moments that a client in a hundred feels, milliseconds. */
const lateMostMs = 8;
const lowerAtOnce = 0.5;
const shareMin = 1 / 16;
/** While more requests are in flight all budgets fill at a quarter of the share. */
const requestsMany = 256;

/** Urgent comparisons, for which somebody waits, may take so many times `repairShareMax` of the time, within bounds. */
const urgentFactor = 6;
const [urgentMin, urgentMax] = [0.1, 0.5];
/** Work is timed by the clock, which also counts while the process is stopped: no step of it takes so long itself. */
const owedMaxMs = 100;
/** What a byte costs on its way: at a rate of 1, 100 MB/s. Milliseconds. */
const byteCostMs = 0.00001;
/** Bytes that a fetch is taken to bring until it has brought them: else all would be sent out at once. */
const fetchBytes = 32 * 1024;

export interface BudgetOptions {
  /** What comes in: milliseconds or bytes, a millisecond. */
  readonly perMs: number;
  /** What may be saved up, and so be spent in one go. */
  readonly savedMax: number;
  /** What may be owed; left out, any amount. */
  readonly owedMax?: number;
  /** The part of that rate that comes in however crowded the machine is, 0 to 1. */
  readonly shareMin: number;
}

/** A token bucket: of time, or of bytes. */
export class Budget {
  readonly #options: BudgetOptions;
  #left: number;
  #waiting: (() => void)[] = [];
  /** Altogether. */
  spent = 0;

  constructor(options: BudgetOptions) {
    this.#options = options;
    this.#left = options.savedMax;
  }

  /** Time passed. @param share of the rate, 0 to 1 */
  fill(ms: number, share = 1): void {
    const { perMs, savedMax, shareMin: least } = this.#options;
    this.#left = Math.min(savedMax, this.#left + ms * perMs * Math.max(least, share));
  }

  /** Whether something may be begun; it may cost more than there is, which is paid for later. */
  get isOpen(): boolean {
    return this.#left > 0;
  }

  spend(amount: number): void {
    const { owedMax = Number.POSITIVE_INFINITY } = this.#options;
    this.#left = Math.max(-owedMax, this.#left - amount);
    this.spent += amount;
  }

  /** Runs `run` when something may be begun, in the order of asking. */
  whenOpen(run: () => void): void {
    if (this.#waiting.length === 0 && this.isOpen) run();
    else this.#waiting.push(run);
  }

  get hasWaiters(): boolean {
    return this.#waiting.length > 0;
  }

  /** Lets those go on who waited, one after the other: what one spends the next has not. */
  release(): void {
    for (let left = this.#waiting.length; left > 0 && this.isOpen; left--) this.#waiting.shift()!();
  }
}

export class Throttle {
  /** Time for comparisons that nobody waits for, milliseconds. */
  readonly patient: Budget;
  /** Time for those that somebody waits for, and for moves. */
  readonly urgent: Budget;
  /** Bytes of rows that move here: little may be saved up, since what comes at once holds up clients. */
  readonly moves: Budget;
  /** Bytes of hints on their way to their members. */
  readonly handoff: Budget;
  #share = 1;
  #lagMs = 0;
  #tickedAt = Number.NaN;
  #stepAt = Number.NEGATIVE_INFINITY;

  constructor({ repairShareMax, moveBytesPerSecond, handoffBytesPerSecond }: NodeLimits) {
    const urgentMs = Math.min(urgentMax, Math.max(urgentMin, repairShareMax * urgentFactor));
    const [moved, handed] = [moveBytesPerSecond / 1000, handoffBytesPerSecond / 1000];
    this.patient = new Budget({ perMs: repairShareMax, savedMax: 2, owedMax: owedMaxMs, shareMin: 1 / 4 });
    this.urgent = new Budget({ perMs: urgentMs, savedMax: 8, owedMax: owedMaxMs, shareMin: 1 / 6 });
    this.moves = new Budget({ perMs: moved, savedMax: 20 * moved, shareMin });
    this.handoff = new Budget({ perMs: handed, savedMax: 100 * handed, shareMin: 1 });
  }

  /**
   * Time passed. Call it at each tick.
   * @param lateMs how late this tick comes, milliseconds
   * @param requests of clients in flight
   */
  tick(now: number, lateMs: number, requests: number): void {
    this.#judge(now, lateMs);
    const ms = now > this.#tickedAt ? now - this.#tickedAt : 0;
    this.#tickedAt = now;
    const share = requests > requestsMany ? this.#share / 4 : this.#share;
    for (const budget of [this.patient, this.urgent, this.moves, this.handoff]) budget.fill(ms, share);
  }

  #judge(now: number, lateMs: number): void {
    this.#lagMs += (lateMs - this.#lagMs) / lagTicks;
    if (lateMs > lateMostMs) this.#share *= lowerAtOnce;
    if (now - this.#stepAt >= stepMs) {
      this.#stepAt = now;
      if (this.#lagMs > lagMostMs) this.#share *= lower;
      else this.#share += raise;
    }
    this.#share = Math.min(1, Math.max(shareMin, this.#share));
  }

  /** What comparisons are paid from. */
  time(urgent: boolean): Budget {
    return urgent ? this.urgent : this.patient;
  }

  /** Runs `run` when there is time for it; `bytes` are about to be sent. */
  whenAllowed(urgent: boolean, bytes: number, run: () => void): void {
    this.time(urgent).spend(bytes * byteCostMs);
    this.time(urgent).whenOpen(run);
  }

  /** The same before rows are fetched that move here; `fetched` says afterwards how many bytes came. */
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
    return this.patient.hasWaiters || this.urgent.hasWaiters || this.moves.hasWaiters;
  }

  /** Lets those go on who waited and can pay now. */
  release(): void {
    for (const budget of [this.moves, this.urgent, this.patient]) budget.release();
  }
}

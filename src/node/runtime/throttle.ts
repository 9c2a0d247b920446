/**
 * Throttles background work: anti-entropy, rebalancing, hinted handoff and the reclaiming of space.
 *
 * Each kind of work spends from a token bucket, and does not start while that is empty. All buckets fill at a
 * common share of their rate, which drops under load so that clients have priority. Load is measured as timer
 * lag: a late tick waited behind other work on the same cores, and a request would have waited as long.
 *
 * The share uses additive increase and multiplicative decrease, as in TCP (Chiu and Jain 1989). It reacts to
 * delay, not loss, as in LEDBAT (RFC 6817), so a node backs off before clients time out.
 *
 * Reclaiming must not fall behind for good, so writes also pay for it, as allocations pay for an incremental garbage
 * collector (Baker 1978): each written row allows a few rows of work beyond the share of time. A node is single-threaded,
 * so that work slows the writes until both keep pace.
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
const urgentMin = 0.1;
const urgentMax = 0.5;
/** Caps the debt. Elapsed time includes process pauses, and no single step really takes this long. */
const debtMaxMs = 100;
/** The time charged per byte transferred, in milliseconds: 100 MB/s at a rate of 1. */
const byteCostMs = 0.00001;
/** The size charged for a fetch until its real size is known. Otherwise all fetches would start at once. */
const fetchBytes = 32 * 1024;

/** The share of time for reclaiming, in addition to the work that writes pay for. */
const reclaimingShare = 1 / 4;
/** Work is counted in rows read. These are the extra cost of removing a row, and the work that a written row pays for. */
const workPerRemoval = 4;
const workPerWrite = 16;
/** The most work that writes may have paid for in advance, which bounds one step. */
const prepaidWorkMax = 32_768;
/** The cost of a row of work outside the measured time, in milliseconds. It also ends a step under a virtual clock. */
const workCostMs = 0.0005;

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
  /** The rows of work that are allowed whatever the balance. */
  #prepaidWork = 0;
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

  /** Allows `work`, in rows, whatever the balance. Call it on every tick: half of the unused work lapses. */
  prepay(work: number): void {
    const left = this.#prepaidWork > 0 ? Math.floor(this.#prepaidWork / 2) : this.#prepaidWork;
    this.#prepaidWork = Math.min(prepaidWorkMax, left + work);
  }

  /** True if work may start. It may cost more than the balance, which leaves a debt. */
  get isOpen(): boolean {
    return this.#balance > 0 || this.#prepaidWork > 0;
  }

  /**
   * Charges work that was done.
   * @param work its size in rows. While prepaid work is left, this is deducted from that, and the balance is unchanged
   */
  spend(amount: number, work = 0): void {
    const { debtMax = Number.POSITIVE_INFINITY } = this.#options;
    if (work > 0 && this.#prepaidWork > 0) this.#prepaidWork -= work;
    else this.#balance = Math.max(-debtMax, this.#balance - amount);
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
  /** Time for the sweep and the part cleaner. */
  readonly reclaiming: Budget = new Budget({
    perMs: reclaimingShare,
    burstMax: 2,
    debtMax: debtMaxMs,
    shareMin: 1 / 2,
  });
  /** The rows written since the last tick. */
  #writes = 0;
  #share = 1;
  #lagMs = 0;
  #tickedAt = Number.NaN;
  #stepAt = Number.NEGATIVE_INFINITY;

  constructor({ repairShareMax, moveBytesPerSecond, handoffBytesPerSecond }: NodeLimits) {
    const urgentMs = Math.min(urgentMax, Math.max(urgentMin, repairShareMax * urgentFactor));
    const movePerMs = moveBytesPerSecond / 1000;
    const handoffPerMs = handoffBytesPerSecond / 1000;
    this.routine = new Budget({ perMs: repairShareMax, burstMax: 2, debtMax: debtMaxMs, shareMin: 1 / 4 });
    this.urgent = new Budget({ perMs: urgentMs, burstMax: 8, debtMax: debtMaxMs, shareMin: 1 / 6 });
    this.moves = new Budget({ perMs: movePerMs, burstMax: 20 * movePerMs, shareMin });
    this.handoff = new Budget({ perMs: handoffPerMs, burstMax: 100 * handoffPerMs, shareMin: 1 });
  }

  /**
   * Refills the buckets. Call this on every tick.
   * @param lateMs how late this tick is, in milliseconds
   * @param requests the number of unanswered requests
   * @param hasManyTombstones writes also pay for urgent anti-entropy, on which the horizons wait
   */
  tick(now: number, lateMs: number, requests: number, hasManyTombstones = false): void {
    this.#adjustShare(now, lateMs);
    const ms = now > this.#tickedAt ? now - this.#tickedAt : 0;
    this.#tickedAt = now;
    const share = requests > busyRequestsMin ? this.#share / 4 : this.#share;
    this.routine.fill(ms, requests > routineRequestsMax ? 0 : share);
    this.urgent.fill(ms, share);
    this.moves.fill(ms, share);
    this.handoff.fill(ms, share);
    this.reclaiming.fill(ms, share);
    const work = Math.max(0, this.#writes) * workPerWrite;
    this.#writes = Math.min(0, this.#writes);
    this.reclaiming.prepay(work);
    this.urgent.prepay(hasManyTombstones ? work : 0);
  }

  /**
   * Counts rows that changed in storage, each of which pays for some reclaiming. A reclaiming service subtracts the rows that it
   * changes itself. Otherwise each of its steps would pay for the next, and the service would never be throttled.
   */
  countWrites(rows: number): void {
    this.#writes += rows;
  }

  /** Charges a step of a reclaiming service. */
  reclaimed(ms: number, rowsRead: number, rowsRemoved: number): void {
    const work = 1 + rowsRead + rowsRemoved * workPerRemoval;
    this.reclaiming.spend(ms + work * workCostMs, work);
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

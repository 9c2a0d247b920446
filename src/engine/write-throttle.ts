/**
 * Write throttling: slows writes gradually as background work falls behind, instead of stalling them for a
 * whole job.
 *
 * Each written row incurs a work debt that grows with the backlog, and the worker's progress reports pay it
 * off. Writes wait while the debt is above a limit.
 */

import { runsMax } from './compaction-policy.ts';

/** The cost of a row, and of each KiB. */
const rowCost = 12;
const kibibyteCost = 8;
/** The write cost allowed per iteration, so that the event loop keeps running under any write rate. */
const turnCostMax = 2000;
/**
 * The debt limit. It covers several worker reports, because the worker thread may have to wait for a core.
 */
const owedMax = 10_000;
/** Debt per unit of write cost at full space pressure. Cubic, so an eighth of this at half. */
const fullFactor = 24;
/** Additional debt per memtable beyond the one being flushed and a quarter of the next. */
const logFactor = 4;
const logsFree = 1.25;
/**
 * Additional debt per sorted run beyond `runsFree`. Flushes have priority, so a worker that only just keeps
 * up with them would never compact.
 */
const runFactor = 0.25;
const runsFree = 8;

/** The pending background work. */
export interface Backlog {
  /** The number of memtables; the active one counts by its fill ratio. */
  readonly logs: number;
  readonly runs: number;
  /** Space pressure: 0 where value-log GC starts, 1 where writes stall. */
  readonly fullness: number;
}

export class Pace {
  readonly #owedMax: number;
  #owed = 0;
  #turnCost = 0;
  /** The worker has work and is not waiting for I/O. */
  #isAtWork = false;

  constructor(logBytes: number) {
    // Space headroom is measured in WAL files, so smaller files allow less debt.
    this.#owedMax = Math.min(owedMax, (logBytes / 1024) * kibibyteCost);
  }

  /** Accounts for a write. */
  written(rows: number, bytes: number, { logs, runs, fullness }: Backlog): void {
    const cost = rows * rowCost + (bytes / 1024) * kibibyteCost;
    const factor =
      logFactor * Math.max(0, logs - logsFree) +
      runFactor * Math.max(0, Math.min(runsMax, runs) - runsFree) +
      fullFactor * Math.max(0, Math.min(1, fullness)) ** 3;
    // The main thread also needs iterations to install the worker's results.
    this.#turnCost += (1 + factor) * cost;
    if (this.#isAtWork) this.#owed = Math.min(3 * this.#owedMax, this.#owed + factor * cost);
  }

  /** True if writes must wait for the worker or for the next iteration. */
  get isBehind(): boolean {
    return this.#owed > this.#owedMax || this.#turnCost > turnCostMax;
  }

  /** Resets the per-iteration budget. */
  turn(): void {
    this.#turnCost = 0;
  }

  /** Credits the worker's progress. @param hasMore false if it is idle or waiting for I/O */
  done(cost: number, hasMore: boolean): void {
    this.#isAtWork = hasMore;
    this.#owed = hasMore ? Math.max(0, this.#owed - cost) : 0;
  }
}

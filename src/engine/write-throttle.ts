/**
 * Write throttling: slows writes gradually as background work falls behind, instead of stalling them for a
 * whole task.
 *
 * Each written row incurs a work debt that grows with the backlog, and the worker's progress reports pay it
 * off. Writes wait while the debt is above a limit.
 */

import { runsMax } from './compaction-policy.ts';

/** The cost of a row, and of each KiB. */
const rowCost = 12;
const kibibyteCost = 8;
/** The write cost allowed per iteration, so that the event loop keeps running under any write rate. */
const iterationCostMax = 2000;
/**
 * The debt limit. It covers several worker reports, because the worker thread may have to wait for a core.
 */
const debtMax = 10_000;
/** Debt per unit of write cost at full space pressure. Cubic, so an eighth of this at half. */
const spaceFactor = 24;
/** Additional debt per memtable beyond the one being flushed and a quarter of the next. Quadratic above one. */
const memtableFactor = 4;
const memtablesFree = 1.25;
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

export class WriteThrottle {
  readonly #debtMax: number;
  #debt = 0;
  #iterationCost = 0;
  /** The worker has work and is not waiting for I/O. */
  #isWorkerBusy = false;

  constructor(logBytes: number) {
    // Space headroom is measured in WAL files, so smaller files allow less debt.
    this.#debtMax = Math.min(debtMax, (logBytes / 1024) * kibibyteCost);
  }

  /** Accounts for a write. */
  recordWrite(rows: number, bytes: number, { logs, runs, fullness }: Backlog): void {
    const cost = rows * rowCost + (bytes / 1024) * kibibyteCost;
    const memtables = Math.max(0, logs - memtablesFree);
    const factor =
      memtableFactor * memtables * Math.max(1, memtables) +
      runFactor * Math.max(0, Math.min(runsMax, runs) - runsFree) +
      (fullness > 0 ? spaceFactor * Math.min(1, fullness) ** 3 : 0);
    // The main thread also needs iterations to install the worker's results.
    this.#iterationCost += (1 + factor) * cost;
    if (this.#isWorkerBusy) this.#debt = Math.min(3 * this.#debtMax, this.#debt + factor * cost);
  }

  /** True if writes must wait for the worker or for the next iteration. */
  get shouldThrottle(): boolean {
    return this.#debt > this.#debtMax || this.#iterationCost > iterationCostMax;
  }

  /** Resets the per-iteration budget. */
  startIteration(): void {
    this.#iterationCost = 0;
  }

  /** Credits the worker's progress. @param hasMore false if it is idle or waiting for I/O */
  recordProgress(cost: number, hasMore: boolean): void {
    this.#isWorkerBusy = hasMore;
    this.#debt = hasMore ? Math.max(0, this.#debt - cost) : 0;
  }
}

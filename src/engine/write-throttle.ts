/**
 * How fast writes go beside the worker: as they come while there is room, and the less room there is, the more work must be done for
 * each. So writes are slowed a little and steadily, where they would else be stopped for as long as a whole job takes.
 *
 * Each row that is written owes some work, and the worker's reports pay for it. While too much is owed, writes wait.
 */

import { runsMax } from './compaction-policy.ts';

/** Cost of a row, and of each KiB. */
const rowCost = 12;
const kibibyteCost = 8;
/** Writes wait when so much was written on a turn: so there is a turn of the event loop now and then, however fast they come. */
const turnCostMax = 2000;
/** What may be owed: a few reports of the worker, for its thread may have to wait for a core. */
const owedMax = 10_000;
/** So many times its cost is owed for a row where no room is left; an eighth of that where half is left. */
const fullFactor = 24;
/** And so many times for each log in memory beyond the one that is being flushed and a quarter of the next. */
const logFactor = 4;
const logsFree = 1.25;
/** And for each run beyond these: flushes go first, so a worker that just keeps up with them would never merge. */
const runFactor = 0.25;
const runsFree = 8;

/** What the worker has before it. */
export interface Backlog {
  /** Logs in memory, the one that is being written as far as it is full. */
  readonly logs: number;
  readonly runs: number;
  /** Of the room between where cleaning begins, 0, and where writes must wait, 1. */
  readonly fullness: number;
}

export class Pace {
  readonly #owedMax: number;
  #owed = 0;
  #turnCost = 0;
  /** The worker has something to do, and does not wait for the disk. */
  #isAtWork = false;

  constructor(logBytes: number) {
    // Room is counted in logs, so short ones allow for less.
    this.#owedMax = Math.min(owedMax, (logBytes / 1024) * kibibyteCost);
  }

  /** Something was written. */
  written(rows: number, bytes: number, { logs, runs, fullness }: Backlog): void {
    const cost = rows * rowCost + (bytes / 1024) * kibibyteCost;
    const factor =
      logFactor * Math.max(0, logs - logsFree) +
      runFactor * Math.max(0, Math.min(runsMax, runs) - runsFree) +
      fullFactor * Math.max(0, Math.min(1, fullness)) ** 3;
    // The main thread needs turns too, to put the worker's results in force.
    this.#turnCost += (1 + factor) * cost;
    if (this.#isAtWork) this.#owed = Math.min(3 * this.#owedMax, this.#owed + factor * cost);
  }

  /** Writes wait for the worker, or for the next turn. */
  get isBehind(): boolean {
    return this.#owed > this.#owedMax || this.#turnCost > turnCostMax;
  }

  /** A turn has begun. */
  turn(): void {
    this.#turnCost = 0;
  }

  /** The worker has done so much. @param hasMore false if it has nothing more to do, or nothing but to wait for the disk */
  done(cost: number, hasMore: boolean): void {
    this.#isAtWork = hasMore;
    this.#owed = hasMore ? Math.max(0, this.#owed - cost) : 0;
  }
}

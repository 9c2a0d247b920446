/**
 * The production driver: ticks a node and ends its event-loop iterations (`src/ports/event-loop.ts`).
 *
 * A component with buffered output calls `wake`. `setImmediate` lets all pending input (readable sockets,
 * storage completions) be handled first; then the node ends the iteration, and the servers write out their
 * replies, once each. Work caused by that belongs to the next iteration.
 *
 * The driver measures event-loop lag, which is how a process notices that it is overloaded or was paused. It
 * ticks an idle node less often, because wake-ups are nearly all of an idle node's cost. It also ticks a loaded
 * node less often, because a tick then sends frames and writes that the next request would have shared.
 */

import { assert } from '../base/assert.ts';
import type { Clock } from '../ports/clock.ts';
import type { EventLoop } from '../ports/event-loop.ts';
import { cpuTimeMs } from './cpu-time.ts';

/** The part of a node that the driver calls. */
export interface DrivenNode {
  endIteration(): void;
  tick(): void;
  /** True if no work in progress depends on ticks, so they may be less frequent. */
  readonly isQuiet: boolean;
  /** True while many requests are in flight, so that deferred work does not depend on ticks. */
  readonly isLoaded: boolean;
}

export interface DriverOptions {
  readonly clock: Clock;
  /** Tick interval. */
  readonly tickMs?: number;
  /** Tick interval while the node is idle; at least `tickMs`. */
  readonly quietTickMs?: number;
}

/** Minimum tick delay that is reported to `onLate`. */
const lateReportMs = 10;
/** Number of consecutive idle ticks after which the longer interval applies. */
const quietTicks = 4;
/** A loaded node's tick interval, as a multiple of the usual one. */
const loadedTickFactor = 2;
/** The number of ticks for which the node still counts as loaded after a tick found it so. The requests in flight fluctuate. */
const loadedTicks = 3;

export class NodeDriver implements EventLoop {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #quietTickMs: number;
  readonly #flushes: (() => void)[] = [];
  readonly #run: () => void;
  #node: DrivenNode | undefined = undefined;
  #scheduled = false;
  #isAboutToFlush = false;
  #stopped = false;
  #timer: ReturnType<typeof setInterval> | undefined = undefined;
  /** The current tick interval. */
  #intervalMs = 0;
  /** True while the interval is that of an idle node. */
  #isQuiet = false;
  #quietTicks = 0;
  #loadedTicksLeft = 0;
  #tickAt = 0;
  #lateMs = 0;
  #busyMs = 0;
  #cpuMs: number = cpuTimeMs();
  /** Called with the delay of a tick that was at least `lateReportMs` late. */
  onLate: ((milliseconds: number) => void) | undefined;

  constructor(options: DriverOptions) {
    this.#clock = options.clock;
    this.#tickMs = options.tickMs ?? 5;
    this.#quietTickMs = Math.max(this.#tickMs, options.quietTickMs ?? 40);
    this.#run = () => this.#endIteration();
  }

  /** Delay of the latest tick. */
  get lateMs(): number {
    return this.#lateMs;
  }

  get busyMs(): number {
    return this.#busyMs;
  }

  wake(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(this.#run);
  }

  /** Like `wake`, for a server. Replies that the node completes as it ends an iteration need no further one. */
  wakeToFlush(): void {
    if (!this.#isAboutToFlush) this.wake();
  }

  /** Runs `flush` at the end of each iteration, after the node. Servers use it to write out replies. */
  onIterationEnd(flush: () => void): void {
    this.#flushes.push(flush);
  }

  /** Starts driving `node`. The timer does not keep the process alive; open ports do. */
  start(node: DrivenNode): void {
    assert(this.#node === undefined, 'a driver drives one node');
    this.#node = node;
    this.#tickEvery(this.#tickMs);
    if (!this.#scheduled) this.wake();
  }

  /** Stops ticks and iterations. An iteration that is already scheduled still runs. */
  stop(): void {
    if (this.#scheduled) this.#endIteration();
    this.#stopped = true;
    clearInterval(this.#timer);
  }

  #endIteration(): void {
    // Cleared first, so that work caused by this iteration schedules the next one.
    this.#scheduled = false;
    if (this.#node === undefined || this.#stopped) return;
    this.#isAboutToFlush = true;
    this.#node.endIteration();
    this.#isAboutToFlush = false;
    for (const flush of this.#flushes) flush();
    if (!this.#isQuiet || this.#node.isQuiet) return;
    // Restarting the timer drops an overdue tick, so record its delay now.
    this.#recordLateness();
    this.#tickEvery(this.#tickMs);
  }

  #tickEvery(intervalMs: number): void {
    clearInterval(this.#timer);
    this.#quietTicks = 0;
    this.#isQuiet = false;
    this.#intervalMs = intervalMs;
    this.#tickAt = this.#clock.monotonic();
    this.#timer = setInterval(() => this.#tick(), intervalMs);
    this.#timer.unref();
  }

  #recordLateness(): void {
    const now = this.#clock.monotonic();
    const late = Math.max(0, now - this.#tickAt - this.#intervalMs);
    this.#tickAt = now;
    this.#lateMs = late;
    if (late >= lateReportMs) this.onLate?.(late);
  }

  #tick(): void {
    this.#recordLateness();
    const cpuMs = cpuTimeMs();
    this.#busyMs = cpuMs - this.#cpuMs;
    this.#cpuMs = cpuMs;
    this.#node?.tick();
    if (this.#stopped) return;
    if (this.#node?.isQuiet !== true) {
      this.#quietTicks = 0;
      this.#loadedTicksLeft = this.#node?.isLoaded === true ? loadedTicks : this.#loadedTicksLeft - 1;
      const intervalMs = this.#loadedTicksLeft > 0 ? loadedTickFactor * this.#tickMs : this.#tickMs;
      if (this.#intervalMs !== intervalMs || this.#isQuiet) this.#tickEvery(intervalMs);
    } else if (++this.#quietTicks === quietTicks && this.#intervalMs !== this.#quietTickMs) {
      this.#tickEvery(this.#quietTickMs);
      this.#isQuiet = true;
      this.#loadedTicksLeft = 0;
    }
  }
}

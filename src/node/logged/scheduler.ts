/**
 * Orders the work of the logs at the end of an event-loop iteration. The parts of the origin run first, and pass their requests to
 * the local leaders. The members of groups run after them, so that a leader puts all requests of the iteration into one entry.
 */

import type { Scheduled } from './environment.ts';

export class Scheduler {
  readonly #wake: () => void;
  /** The parts that wait for `run`. */
  #scheduled: Scheduled[] = [];
  /** The members that have run in this iteration, and wait for `send`. */
  #sending: Scheduled[] = [];
  #isEndingIteration = false;

  /** @param wake schedules the end of the event-loop iteration */
  constructor(wake: () => void) {
    this.#wake = wake;
  }

  add(part: Scheduled): void {
    if (part.isScheduled) return;
    part.isScheduled = true;
    if (this.#scheduled.push(part) === 1 && !this.#isEndingIteration) this.#wake();
  }

  /** Call it before the iteration's write batch is submitted. */
  run(): void {
    this.#isEndingIteration = true;
    this.#runOrigin();
    this.#sending = this.#scheduled;
    this.#scheduled = [];
    for (const part of this.#sending) part.run();
  }

  /** Runs the scheduled parts of the origin, which are those without `send`, and leaves the members scheduled. */
  #runOrigin(): void {
    const members: Scheduled[] = [];
    for (let at = 0; at < this.#scheduled.length; at++) {
      const part = this.#scheduled[at]!;
      if (part.send !== undefined) members.push(part);
      else {
        part.isScheduled = false;
        part.run();
      }
    }
    this.#scheduled = members;
  }

  /** Lets the members that have run send their messages, and returns them. Call it after the write batch is submitted. */
  send(): readonly Scheduled[] {
    for (const part of this.#sending) {
      part.isScheduled = false;
      part.send?.();
    }
    return this.#sending;
  }

  /** Call it last. The answers of local leaders may have released further requests, which then leave with this iteration's frames. */
  finish(): void {
    this.#runOrigin();
    this.#isEndingIteration = false;
    if (this.#scheduled.length > 0) this.#wake();
  }
}

/**
 * The discrete-event scheduler: virtual time and the queue of future events.
 *
 * Time jumps from one event to the next. Events at the same instant run in the order they were scheduled.
 * Since all randomness comes from the seed, this makes a run deterministic.
 *
 * The queue is a binary heap over parallel arrays, which avoids allocating an object for each of a run's
 * millions of events.
 */

/** Virtual time, microseconds since the run began; an integer. */
export type Micros = number;

export class Schedule {
  /** The current virtual time. */
  now: Micros = 0;
  #sequence = 0;
  #size = 0;
  readonly #times: number[] = [];
  readonly #sequences: number[] = [];
  readonly #runs: (() => void)[] = [];

  /** Number of pending events. */
  get size(): number {
    return this.#size;
  }

  /** Schedules `run` at `time`. If that is in the past, it runs after the events that are already due. */
  at(time: Micros, run: () => void): void {
    const due = time > this.now ? Math.floor(time) : this.now;
    const sequence = this.#sequence++;
    let hole = this.#size++;
    while (hole > 0) {
      const parent = (hole - 1) >> 1;
      if (this.#times[parent]! <= due) break;
      this.#move(parent, hole);
      hole = parent;
    }
    this.#set(hole, due, sequence, run);
  }

  /** Calls `run` after `delay` microseconds. */
  after(delay: Micros, run: () => void): void {
    this.at(this.now + delay, run);
  }

  /** Runs the next event if it is due by `until`. Returns false if there is none. */
  step(until: Micros): boolean {
    if (this.#size === 0 || this.#times[0]! > until) return false;
    this.now = this.#times[0]!;
    const run = this.#runs[0]!;
    this.#removeFirst();
    run();
    return true;
  }

  /** Runs all events that are due by `until`, and advances the time to it. */
  runUntil(until: Micros): void {
    // `until` may be fractional. Event times are rounded down, so a fractional `now` would let time go
    // backwards.
    const last = Math.floor(until);
    while (this.step(last));
    if (last > this.now) this.now = last;
  }

  #removeFirst(): void {
    const last = --this.#size;
    const time = this.#times[last]!;
    const sequence = this.#sequences[last]!;
    const run = this.#runs[last]!;
    this.#runs[last] = noop;
    if (last === 0) return;
    let hole = 0;
    for (;;) {
      let child = 2 * hole + 1;
      if (child >= last) break;
      if (child + 1 < last && this.#before(child + 1, child)) child++;
      const childTime = this.#times[child]!;
      if (childTime > time || (childTime === time && this.#sequences[child]! > sequence)) break;
      this.#move(child, hole);
      hole = child;
    }
    this.#set(hole, time, sequence, run);
  }

  #before(a: number, b: number): boolean {
    const difference = this.#times[a]! - this.#times[b]!;
    return difference !== 0 ? difference < 0 : this.#sequences[a]! < this.#sequences[b]!;
  }

  #move(from: number, to: number): void {
    this.#times[to] = this.#times[from]!;
    this.#sequences[to] = this.#sequences[from]!;
    this.#runs[to] = this.#runs[from]!;
  }

  #set(at: number, time: number, sequence: number, run: () => void): void {
    this.#times[at] = time;
    this.#sequences[at] = sequence;
    this.#runs[at] = run;
  }
}

function noop(): void {}

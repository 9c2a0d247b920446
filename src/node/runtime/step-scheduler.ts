/**
 * Runs long work (`src/base/steps.ts`) for a few milliseconds in each event-loop iteration. See "Long commands" in
 * docs/internals/requests.md.
 *
 * Tasks that have had little time share one slice. The others get a second one, oldest first, so that only one of
 * them at a time accumulates the temporary memory of a large command.
 */

import { CodedError } from '../../base/errors.ts';
import type { Steps, Wait } from '../../base/steps.ts';
import { InFlightRequest, type InFlightRequests } from './in-flight-requests.ts';

/** In milliseconds. */
const sliceMs = 3;
/** A task is short until it has had this many slices. */
const shortSlicesMax = 16;
/** The time that slow reads get at their origin in one iteration, and the least time of such a read. The number of the others is bounded. */
const slowReadsMs = { total: 20, each: 0.1 };

/** Paused work. It is in the in-flight table, so that a drain waits for it and a shutdown ends it. */
class Task extends InFlightRequest {
  readonly steps: Steps<void>;
  readonly #abort: (task: Task) => void;
  slices = 0;
  isWaiting = false;

  constructor(steps: Steps<void>, abort: (task: Task) => void) {
    super(Number.POSITIVE_INFINITY);
    this.steps = steps;
    this.#abort = abort;
  }

  override expire(): void {
    this.#abort(this);
  }
}

export class StepScheduler {
  readonly #inFlight: InFlightRequests;
  readonly #now: () => number;
  readonly #wake: () => void;
  readonly #stepsPerSlice: number;
  /** Oldest first. */
  readonly #tasks: Set<Task> = new Set();
  #slowReadMs = 0;

  /**
   * @param now returns monotonic milliseconds
   * @param wake schedules `endIteration`
   */
  constructor(
    inFlight: InFlightRequests,
    now: () => number,
    wake: () => void,
    stepsPerSlice: number = Number.POSITIVE_INFINITY,
  ) {
    this.#inFlight = inFlight;
    this.#now = now;
    this.#wake = wake;
    this.#stepsPerSlice = stepsPerSlice;
  }

  /** Runs work for one slice now, and the rest later. At shutdown, a `CodedError` is thrown into it. */
  run(steps: Steps<void>): void {
    const step = this.advance(steps);
    if (step.done !== true) this.#add(steps, step.value);
  }

  /** See `NodeApi.readLocally`. */
  readLocally<T>(read: () => T): T | undefined {
    if (this.#slowReadMs >= slowReadsMs.total) return undefined;
    const began = this.#now();
    const result = read();
    const ms = this.#now() - began;
    if (ms < slowReadsMs.each) return result;
    this.#slowReadMs += ms;
    this.#wake();
    return result;
  }

  /** Runs work for one slice, or until it waits. Unless it is done, the caller passes it to `finish` or abandons it. */
  advance<T>(steps: Steps<T>): IteratorResult<Wait | undefined, T> {
    let step = steps.next();
    if (step.done === true) return step;
    const now = this.#now;
    const end = now() + sliceMs;
    let left = this.#stepsPerSlice;
    while (step.done !== true && step.value === undefined && --left > 0 && now() < end) step = steps.next();
    return step;
  }

  /**
   * Continues work that `advance` has paused.
   * @param wait what it yielded last
   * @param done called with its result, or with what it threw
   */
  finish<T>(
    steps: Steps<T>,
    wait: Wait | undefined,
    done: (thrown: unknown, result: T | undefined) => void,
  ): void {
    const rest = reported(steps, done);
    // An exception can only be thrown into a generator that has started.
    rest.next();
    this.#add(rest, wait);
  }

  #add(steps: Steps<void>, wait: Wait | undefined): void {
    const inFlight = this.#inFlight;
    const task = new Task(steps, (aborted) => this.#abort(aborted));
    this.#tasks.add(task);
    inFlight.add(task);
    if (inFlight.closed) this.#abort(task);
    else this.#pause(task, wait);
  }

  #pause(task: Task, wait: Wait | undefined): void {
    task.isWaiting = wait !== undefined;
    if (wait === undefined) this.#wake();
    else wait(() => this.#pause(task, undefined));
  }

  #abort(task: Task): void {
    if (!this.#remove(task)) return;
    const error = new CodedError('unavailable', 'fail', 'this node stopped before the command was done');
    let step = task.steps.throw(error);
    while (step.done !== true) step = task.steps.throw(error);
  }

  #remove(task: Task): boolean {
    this.#inFlight.remove(task);
    return this.#tasks.delete(task);
  }

  endIteration(): void {
    this.#slowReadMs = 0;
    if (this.#tasks.size === 0) return;
    const ready = [...this.#tasks].filter(({ isWaiting }) => !isWaiting);
    const long = ready.find(({ slices }) => slices > shortSlicesMax);
    const short = ready.filter(({ slices }) => slices <= shortSlicesMax).sort((a, b) => a.slices - b.slices);
    const now = this.#now;
    const end = now() + sliceMs;
    for (const task of short) if (now() < end) this.#continue(task);
    if (long !== undefined) this.#continue(long);
    if (ready.length > 1) this.#wake();
  }

  #continue(task: Task): void {
    if (!this.#tasks.has(task)) return;
    task.slices++;
    const step = this.advance(task.steps);
    if (step.done === true) this.#remove(task);
    else this.#pause(task, step.value);
  }
}

/** Yields once, then runs the remaining steps and reports how they ended. */
function* reported<T>(steps: Steps<T>, done: (thrown: unknown, result: T | undefined) => void): Steps<void> {
  let result: T;
  try {
    yield;
    result = yield* steps;
  } catch (error) {
    steps.return(undefined as T);
    done(error, undefined);
    return;
  }
  done(undefined, result);
}

/**
 * Work that can pause, so that a single-threaded node serves other requests meanwhile. It is written as a generator,
 * which yields after each bounded step. Its driver decides whether to continue at once or in a later iteration.
 */

import { assertInCommand } from './assert.ts';
import { MergeSort, RUN_ITEMS } from './merge-sort.ts';

/** Yielded by work that cannot continue until `resume` is called. */
export type Wait = (resume: () => void) => void;

export type Steps<T> = Generator<Wait | undefined, T, void>;

/** A result, or the steps that compute it. Work that is always short returns its result directly. */
export type Stepwise<T> = T | Steps<T>;

/**
 * The number of items in one step. A step should allocate little: while V8 marks a large heap, it adds up to 5 ms of
 * that work to every 64 KiB that are allocated.
 */
export const STEP_ITEMS = 64;

const generatorPrototype: object = Object.getPrototypeOf(function* () {}).prototype;

export function isSteps<T>(work: Stepwise<T>): work is Steps<T> {
  return (
    typeof work === 'object' && work !== null && Object.prototype.isPrototypeOf.call(generatorPrototype, work)
  );
}

export function* stepsOf<T>(work: Stepwise<T>): Steps<T> {
  return isSteps(work) ? yield* work : work;
}

/** Applies `then` to the result of `steps`. */
export function* thenInSteps<T, U>(steps: Steps<T>, then: (result: T) => U): Steps<U> {
  return then(yield* steps);
}

/** Runs work without pausing. It must not wait. */
export function runToEnd<T>(work: Stepwise<T>): T {
  if (!isSteps(work)) return work;
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    assertInCommand(step.value === undefined, 'work that cannot pause does not wait');
  }
}

/** The most steps that `runWithin` takes. They suffice for a reply of about two thousand elements. */
const unpausedStepsMax = 128;

/** Runs work on data that may change as soon as it pauses. The work is abandoned if it takes long or waits. */
export function runWithin<T>(steps: Steps<T>): IteratorResult<Wait | undefined, T> {
  let step = steps.next();
  for (let count = 1; step.done !== true && step.value === undefined && count < unpausedStepsMax; count++)
    step = steps.next();
  if (step.done !== true) steps.return(undefined as T);
  return step;
}

export function* forEachInSteps<T>(items: readonly T[], visit: (item: T, at: number) => void): Steps<void> {
  for (let at = 0; at < items.length;) {
    for (const end = Math.min(at + STEP_ITEMS, items.length); at < end; at++) visit(items[at]!, at);
    yield;
  }
}

/** The most items that are visited without a pause, which saves a typical command the cost of its generators. */
const unpausedItems = 4 * STEP_ITEMS;

/** Visits the items, in steps if they are many, and then returns `result()`. */
export function afterEach<T, U>(
  items: readonly T[],
  visit: (item: T, at: number) => void,
  result: () => U,
): Stepwise<U> {
  if (items.length > unpausedItems) return thenInSteps(forEachInSteps(items, visit), result);
  for (let at = 0; at < items.length; at++) visit(items[at]!, at);
  return result();
}

/** Counts the items that pass a test, in steps if they are many. */
export function countWhere<T>(items: readonly T[], test: (item: T) => boolean): Stepwise<number> {
  let count = 0;
  const visit = (item: T): void => {
    if (test(item)) count++;
  };
  return afterEach(items, visit, () => count);
}

export function* mapInSteps<T, U>(items: readonly T[], map: (item: T, at: number) => U): Steps<U[]> {
  const mapped: U[] = [];
  yield* forEachInSteps(items, (item, at) => void mapped.push(map(item, at)));
  return mapped;
}

export function* filterInSteps<T>(items: readonly T[], isKept: (item: T, at: number) => boolean): Steps<T[]> {
  const kept: T[] = [];
  yield* forEachInSteps(items, (item, at) => {
    if (isKept(item, at)) kept.push(item);
  });
  return kept;
}

/** The most items that are sorted without a pause. A longer sort merges as many in one step. */
const sortedItems = 4096;

/** Returns the items in order, and may reorder `items`. The sort is stable only for a few thousand items. */
export function* sortInSteps<T>(items: T[], compare: (one: T, other: T) => number): Steps<T[]> {
  if (items.length <= sortedItems) return items.sort(compare);
  const sort = new MergeSort(compare);
  for (let at = 0; at < items.length; at += RUN_ITEMS) {
    sort.add(items.slice(at, at + RUN_ITEMS));
    yield;
  }
  for (;;) {
    const sorted = sort.step(sortedItems);
    if (sorted !== undefined) return sorted;
    yield;
  }
}

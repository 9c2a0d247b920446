/** Memoization by object identity, for results that one request may need many times. */

import type { Steps } from './steps.ts';

/**
 * Returns a function that calls `compute` once per object. A result is retained as long as both its object
 * and the returned function are.
 */
export function memoized<Key extends object, Result>(compute: (key: Key) => Result): (key: Key) => Result {
  const cache = new WeakMap<Key, Result>();
  return (key) => {
    if (!cache.has(key)) cache.set(key, compute(key));
    return cache.get(key)!;
  };
}

/** Like `memoized`, for work in steps that never waits. Concurrent callers advance the same work, so any of them may be abandoned. */
export function memoizedSteps<Key extends object, Result extends object>(
  compute: (key: Key) => Steps<Result>,
): (key: Key) => Steps<Result> {
  const results = new WeakMap<Key, Result>();
  const running = new WeakMap<Key, Steps<Result>>();
  return function* (key) {
    while (!results.has(key)) {
      const steps = running.get(key) ?? compute(key);
      // If it throws, the next caller begins again.
      running.delete(key);
      const step = steps.next();
      if (step.done === true) results.set(key, step.value);
      else {
        running.set(key, steps);
        yield;
      }
    }
    return results.get(key)!;
  };
}

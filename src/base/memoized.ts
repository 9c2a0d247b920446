/** Memoization by object identity, for results that one request may need many times. */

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

/** Memoization by object identity, for results that one request may need many times. */

/**
 * Returns a function that calls `compute` once per object. A result is retained as long as both its object
 * and the returned function are.
 */
export function memoized<Given extends object, Made>(make: (given: Given) => Made): (given: Given) => Made {
  const known = new WeakMap<Given, Made>();
  return (given) => {
    if (!known.has(given)) known.set(given, make(given));
    return known.get(given)!;
  };
}

/** For a question that may be put many times in one request: the answer is made once, and takes memory once. */

/** As `make`, which is called once for each object. What it made is kept as long as that object and the function are. */
export function memoized<Given extends object, Made>(make: (given: Given) => Made): (given: Given) => Made {
  const known = new WeakMap<Given, Made>();
  return (given) => {
    if (!known.has(given)) known.set(given, make(given));
    return known.get(given)!;
  };
}

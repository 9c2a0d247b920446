/** Promises for the callback interfaces of the lower layers. */

/** Starts an operation, and settles with what it passes to `done`. */
export function promised<T = void>(start: (done: (error?: Error, result?: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) =>
    start((error, result) => (error === undefined ? resolve(result as T) : reject(error))),
  );
}
